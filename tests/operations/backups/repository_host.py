"""Runs pgBackRest's TLS server on the loopback address, as a repository host."""

import subprocess
from collections.abc import Generator
from contextlib import contextmanager
from pathlib import Path

from tests.rigs.cluster.plain import as_servers_user, own
from tests.rigs.ports import free_port
from tests.rigs.waiting import until

HOST = "127.0.0.1"


@contextmanager
def repository_host(program: str, place: Path, repository: Path) -> Generator[dict[str, object]]:
    """Yield the options for a database host. As in pgBackRest's guide, only the repository host's
    file has the path and the retention. The test needs "openssl"."""
    signed = f"-CA ca.crt -CAkey ca.key -addext subjectAltName=DNS:{HOST},IP:{HOST}"
    for name, more in {"ca": "", "server": signed, "client": signed}.items():
        key = "-newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes"
        words = f"req -x509 {key} -subj /CN={name} -keyout {name}.key -out {name}.crt {more}"
        subprocess.run(["openssl", *words.split()], cwd=place, check=True, capture_output=True)
        own(place / f"{name}.key")
    port = free_port()
    config = place / "server.conf"
    config.write_text(
        f"[global]\nrepo1-path={repository}\nrepo1-retention-full=1\nlock-path={place}/lock\n"
        f"log-level-file=off\ntls-server-address={HOST}\ntls-server-port={port}\n"
        f"tls-server-ca-file={place}/ca.crt\ntls-server-cert-file={place}/server.crt\n"
        f"tls-server-key-file={place}/server.key\ntls-server-auth=client=main\n"
    )
    call = [*as_servers_user(), program, f"--config={config}"]
    with subprocess.Popen([*call, "server"], cwd="/") as server:
        try:
            ping = [*call, "server-ping", HOST]
            until("the server answers", lambda: not subprocess.call(ping, cwd="/"))
            yield {
                "repo1-host": HOST,
                "repo1-host-port": port,
                "repo1-host-type": "tls",
                "repo1-host-config": config,
                "repo1-host-ca-file": place / "ca.crt",
                "repo1-host-cert-file": place / "client.crt",
                "repo1-host-key-file": place / "client.key",
            }
        finally:
            server.terminate()

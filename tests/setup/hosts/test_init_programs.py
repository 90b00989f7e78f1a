"""Tests that etcd, HAProxy and PgBouncer run with the files of `pgregent init` and the commands of
their units. These tests need no systemd, so `--newest` runs them, too."""

import os
import re
import shlex
import signal
import socket
import subprocess
from collections import defaultdict
from collections.abc import Iterator, Mapping
from pathlib import Path

import psycopg
import pytest
from click.testing import CliRunner

from pgregent.cli.main import main
from pgregent.setup.hosts import other_hosts, system_files
from tests.rigs.checkout import ROOT
from tests.rigs.cluster.plain import as_servers_user, own
from tests.rigs.places import make_directory
from tests.rigs.ports import free_port
from tests.rigs.waiting import LIMIT_S, until

HOSTS = {"db1": "192.0.2.11", "db2": "192.0.2.12", "db3": "192.0.2.13"}
LOOPBACK = "127.0.0.1"
_ADDRESS = re.compile(r"(?:[\d.]+|\*):\d{4}\b")
_DIRECTORY = re.compile(r"/(etc/pgregent|run/pgregent-haproxy|var/run/postgresql|var/lib)\b")

pytestmark = pytest.mark.needs("openssl")


class Folders:
    """The hosts' folders. A host's directories are replaced by its folder, and each address by a
    free port of this machine."""

    def __init__(self) -> None:
        self.base = make_directory("init-")
        self.ports = defaultdict[str, int](free_port)
        self.processes: list[subprocess.Popen[bytes]] = []
        hosts = (f"{name}={address}" for name, address in HOSTS.items())
        options = ("-o", str(self.base / "hosts"), "--pgbouncer", "--alias", LOOPBACK)
        done = CliRunner().invoke(main, ["init", *options, *hosts])
        assert done.exit_code == 0, done.output
        for path in self.base.rglob("*"):
            own(path)

    def of(self, name: str) -> Path:
        return self.base / "hosts" / name

    def localize(self, name: str, text: str) -> str:
        text = _ADDRESS.sub(lambda found: f"{LOOPBACK}:{self.ports[found[0]]}", text)
        return _DIRECTORY.sub(str(self.of(name)), text)

    def start(self, name: str, service: str, env: Mapping[str, str]) -> subprocess.Popen[bytes]:
        """Run the unit's command without root, with the program that is first on PATH."""
        [command] = settings(service, "ExecStart")
        program, *arguments = shlex.split(self.localize(name, command))
        with (self.base / "log").open("ab") as log:
            process = subprocess.Popen(
                [*as_servers_user(), Path(program).name, *arguments],
                env={"PATH": os.environ["PATH"], **env},
                stdout=log,
                stderr=log,
            )
        self.processes.append(process)
        return process

    def start_notifying(self, service: str) -> subprocess.Popen[bytes]:
        """Start a service of db1, and wait as systemd does for `Type=notify`."""
        assert settings(service, "Type") == ["notify"]
        path = self.base / "notify"
        with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as systemd:
            systemd.bind(str(path))
            own(path)
            systemd.setblocking(False)
            process = self.start("db1", service, {"NOTIFY_SOCKET": str(path)})

            def is_ready() -> bool:
                assert process.poll() is None, self.log()
                return b"READY=1" in systemd.recv(4096)

            until(f"{service} is ready", is_ready, ignoring=BlockingIOError)
        return process

    def log(self) -> str:
        return (self.base / "log").read_text()

    def lines_with(self, pattern: str) -> list[str]:
        return [line for line in self.log().splitlines() if re.search(pattern, line)]


def settings(service: str, key: str) -> list[str]:
    unit = (system_files.SOURCE / f"pgregent-{service}.service").read_text()
    return re.findall(rf"(?m)^{key}=(.*)$", unit)


def assert_stops(service: str, process: subprocess.Popen[bytes]) -> None:
    """Stop the service as systemd does, and check that systemd would call that a success."""
    [name] = settings(service, "KillSignal") or ["SIGTERM"]
    process.send_signal(signal.Signals[name])
    assert process.wait(LIMIT_S) in (0, *map(int, settings(service, "SuccessExitStatus")))


@pytest.fixture
def folders() -> Iterator[Folders]:
    made = Folders()
    yield made
    for process in made.processes:
        process.terminate()  # HAProxy's master passes this on to its worker.
    for process in made.processes:
        process.wait(LIMIT_S)


@pytest.mark.needs("etcd")
def test_the_etcd_servers_form_a_cluster_and_know_all_settings(folders: Folders) -> None:
    for name in HOSTS:
        lines = folders.localize(name, (folders.of(name) / "etcd.env").read_text()).splitlines()
        folders.start(name, "etcd", dict(line.split("=", 1) for line in lines if line[0] != "#"))
    ports = (folders.ports[f"{address}:2379"] for address in HOSTS.values())
    servers = [other_hosts.Server(service="etcd", address=LOOPBACK, port=port) for port in ports]
    until("all serve", lambda: other_hosts.serving(servers, folders.of("db1")) == servers)
    assert folders.lines_with("unrecognized environment variable") == []
    for process in folders.processes:
        process.kill()  # The last members would wait for a majority.


@pytest.mark.needs("haproxy")
def test_haproxy_starts_and_stops_without_a_warning(folders: Folders) -> None:
    file = folders.of("db1") / "haproxy.cfg"
    file.write_text(folders.localize("db1", file.read_text()))
    assert check_haproxy(file) == []
    assert_stops("haproxy", folders.start_notifying("haproxy"))


@pytest.mark.needs("haproxy")
@pytest.mark.parametrize("folder", ["haproxy", "haproxy-three"])
def test_haproxy_accepts_the_files_for_compose(folder: str, tmp_path: Path) -> None:
    """The members' names exist only in the containers' network, so they are not looked up."""
    text = (ROOT / "deploy/compose" / folder / "haproxy.cfg").read_text()
    (tmp_path / "haproxy.cfg").write_text(text.replace("init-addr libc,none", "init-addr none"))
    assert check_haproxy(tmp_path / "haproxy.cfg") == []


def check_haproxy(file: Path) -> list[str]:
    """Return HAProxy's warnings about a valid file."""
    done = subprocess.run(
        ["haproxy", "-c", "-f", file], capture_output=True, text=True, timeout=LIMIT_S, check=False
    )
    assert done.returncode == 0, done.stderr
    return [line for line in done.stderr.splitlines() if "[WARNING]" in line]


@pytest.mark.needs("pgbouncer")
def test_pgbouncer_serves_tls_and_stops_without_a_warning(folders: Folders) -> None:
    folder, port = folders.of("db1"), free_port()
    text = folders.localize("db1", (folder / "pgbouncer.ini").read_text())
    own_settings = f"listen_addr = {LOOPBACK}\nlisten_port = {port}\nadmin_users = operator\n"
    (folder / "pgbouncer.ini").write_text(text + own_settings)
    (folder / "userlist.txt").write_text('"operator" "secret"\n')
    process = folders.start_notifying("pgbouncer")
    login = f"host={LOOPBACK} port={port} dbname=pgbouncer user=operator password=secret"
    psycopg.connect(login, sslmode="verify-full", sslrootcert=str(folder / "ca.crt")).close()
    assert_stops("pgbouncer", process)
    assert folders.lines_with(" (WARNING|ERROR) ") == []

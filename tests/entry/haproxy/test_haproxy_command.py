"""Tests how `pgregent haproxy` generates haproxy.cfg from the agents' files, and what it
refuses."""

import errno
import signal
import socket
import subprocess
import sys
from pathlib import Path

import pytest
from click.testing import CliRunner, Result

from pgregent.cli.haproxy import command, has_ipv6
from pgregent.core.errors import Refused
from tests.entry.haproxy.haproxy_command_helpers import write
from tests.rigs.waiting import LIMIT_S, until


def run(*arguments: str) -> Result:
    return CliRunner().invoke(command, arguments)


def test_named_addresses_replace_the_wildcard(place: Path) -> None:
    files = [write(place, "pg-master")]
    text = run("config", *files, "--listen", "192.0.2.10", "--listen", "2001:db8::10").stdout
    binds = {line.split()[1] for line in text.splitlines() if line.startswith("    bind ")}
    clients = {f"{at}:{port}" for at in ("192.0.2.10", "[2001:db8::10]") for port in (5432, 5433)}
    assert binds == clients | {"127.0.0.1:7000", "127.0.0.1:7001"}
    assert isinstance(run("config", *files, "--listen", "db1 ssl").exception, Refused)


def test_config_names_every_member_and_no_secret(place: Path):
    files = [write(place, "pg-master"), write(place, "pg-slave")]
    result = run("config", *files, "--stats-port", "7000", "--stats-port", "6000")
    assert result.exit_code == 0, result.output
    lines = [line.strip() for line in result.stdout.splitlines()]
    form = "bind :::{} v4v6" if has_ipv6() else "bind *:{}"
    assert {
        form.format(5432),
        form.format(5433),
        "bind 127.0.0.1:7000",
        "bind 127.0.0.1:6000",
    } <= set(lines)
    for name in ("pg-master", "pg-slave"):
        assert any(line.startswith(f"server {name} {name}:5432 ") for line in lines)
        assert any(line.startswith(f"server {name} {name}:8008 ") for line in lines)
    assert "stats socket /run/haproxy/admin.sock mode 660 level admin" in lines
    assert "retries 375" in lines
    assert "secret" not in result.output


def test_a_machine_without_ipv6_gets_a_file_that_haproxy_starts_with(
    place: Path, monkeypatch: pytest.MonkeyPatch
):
    def refuse(family: int, *_: object) -> None:
        raise OSError(errno.EAFNOSUPPORT, "Address family not supported by protocol")

    monkeypatch.setattr("socket.socket", refuse)
    assert "bind *:5432\n" in run("config", write(place, "a")).stdout


@pytest.mark.needs("haproxy")
def test_config_writes_a_file_that_haproxy_accepts(place: Path):
    out, socket = place / "haproxy.cfg", place / "admin.sock"
    result = run("config", write(place, "a"), "--socket", str(socket), "-o", str(out))
    assert (result.exit_code, result.output) == (0, "")
    checked = ["haproxy", "-c", "-f", str(out)]
    assert (
        subprocess.run(checked, capture_output=True, timeout=LIMIT_S, check=False).returncode == 0
    )


def test_inconsistent_files_are_rejected(place: Path):
    a = write(place, "a")
    for other, why in (
        (write(place, "b", scope="other"), "scope: found 'other', expected 'demo'"),
        (a, "name: found 'a', which"),
        (write(place, "b", password="another"), r"replication\.password: differs from that in"),
    ):
        refused = run("config", a, other).exception
        assert isinstance(refused, Refused)
        with pytest.raises(Refused, match=why):
            raise refused
        assert "another" not in str(refused).replace(other, "")


@pytest.mark.parametrize("key", ["postgresql.connect_address", "restapi.connect_address"])
def test_two_members_with_one_address(place: Path, key: str):
    """HAProxy would treat one server as two."""
    a, b = write(place, "a"), write(place, "b")
    port = {"postgresql": 5432, "restapi": 8008}[key.partition(".")[0]]
    Path(b).write_text(Path(b).read_text().replace(f"b:{port}", f"a:{port}"))
    refused = run("config", a, b).exception
    assert isinstance(refused, Refused)
    assert f"{b}: {key}: found a:{port}, which is also {key} in {a}" in str(refused)


def with_tls(file: str, section: str) -> str:
    """The file with this in its section `restapi`."""
    path = Path(file)
    path.write_text(path.read_text().replace("restapi: {", f"restapi: {{{section}, "))
    return file


@pytest.mark.parametrize(
    ("one", "two", "why"),
    [
        (
            "certfile: /a.pem",
            "allowlist: []",
            "b-demo-rep-secret.yml: restapi.certfile: found none, but /a.pem in ",
        ),
        (
            "certfile: /a.pem, keyfile_password: open, cafile: /ca.pem",
            "certfile: /b.pem, cafile: /ca.pem, verify_client: required",
            "a-demo-rep-secret.yml: restapi.keyfile_password: HAProxy would prompt for",
        ),
        (
            "certfile: /a.pem, keyfile: /a.key, cafile: /ca.pem, verify_client: required",
            "certfile: /b.pem",
            "a-demo-rep-secret.yml: restapi.keyfile: found /a.key, expected /a.pem.key",
        ),
        (
            "certfile: /a.pem, cafile: /c a.pem",
            "certfile: /b.pem",
            "restapi.cafile: found /c a.pem",
        ),
    ],
)
def test_tls_that_haproxy_cannot_use(place: Path, one: str, two: str, why: str):
    files = [with_tls(write(place, "a"), one), with_tls(write(place, "b"), two)]
    refused = run("config", *files).exception
    assert isinstance(refused, Refused)
    assert why in str(refused)


def test_an_output_that_cannot_be_written(place: Path):
    refused = run("config", write(place, "a"), "-o", str(place / "no" / "h.cfg")).exception
    assert isinstance(refused, Refused)
    assert "--output" in str(refused) and str(place / "no" / "h.cfg") in str(refused)


def test_watcher_logs_unreachable_agents_and_exits_on_sigterm(place: Path):
    silent = socket.socket()  # Nobody listens on it, and nobody else can.
    silent.bind(("127.0.0.1", 0))
    address = f"127.0.0.1:{silent.getsockname()[1]}"
    file = Path(write(place, "a"))
    file.write_text(file.read_text().replace('"a:8008"', f'"{address}"'))
    code = "from pgregent.cli.haproxy import command; command()"
    admin, log = str(place / "admin.sock"), place / "log"
    with log.open("wb") as out:
        watch = subprocess.Popen(
            [sys.executable, "-c", code, "watch", str(file), "--socket", admin], stderr=out
        )
    try:
        expected = f"a at {address}: could not connect"
        until("the watcher logs the failure", lambda: expected in log.read_text())
        watch.send_signal(signal.SIGTERM)
        assert watch.wait(LIMIT_S) == 0
    finally:
        watch.kill()
        watch.wait(LIMIT_S)
        silent.close()
    assert "secret" not in log.read_text()

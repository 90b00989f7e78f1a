"""`gate --install` checks everything before it changes the host, and restarts only if it must."""

import socket
import ssl
from dataclasses import dataclass, field, replace
from typing import Any

import pytest

from pgregent.core.errors import Refused, Unavailable
from pgregent.core.routing.route_reports import RouteReport
from pgregent.entry.gate.main import GateOptions
from pgregent.setup.hosts import gate_service
from tests.rigs.api import members
from tests.rigs.ports import free_ports
from tests.setup.hosts.sandbox_helpers import PACKAGE_UNIT, Host, host

__all__ = ["host"]

UNIT = "pgregent-gate"
FIRST, SECOND = "https://db1.example:8008", "https://db2.example:8008"
REPORT = RouteReport(
    scope="main",
    register=members.REGISTER,
    member=members.record(members.N1, members.PRIMARY),
    api_urls={},
    hold_timeout=30.0,
)


@dataclass
class Application:
    """A host that gets a gate, and what it can reach."""

    host: Host
    options: GateOptions
    reports: dict[str, RouteReport] = field(default_factory=lambda: {FIRST: REPORT, SECOND: REPORT})
    reaches_postgresql: bool = True
    gate_listens: bool = True
    said: list[str] = field(default_factory=list)

    def install(self, **changes: Any) -> dict[str, str]:
        """Install the gate, and return its variables."""
        self.host.changes.clear()
        gate_service.install(replace(self.options, **changes), self.said.append)
        lines = self.host.path("/etc/pgregent-gate/env").read_text().splitlines()[1:]
        return dict(line.removeprefix("PGREGENT_GATE_").split("=", 1) for line in lines)

    def refuses(self, why: str, **changes: Any) -> None:
        with pytest.raises(Refused, match=why):
            self.install(**changes)
        assert (self.host.changes, self.host.path("/etc/pgregent-gate").exists()) == ([], False)

    async def read_report(self, url: str, *_: object) -> RouteReport:
        if url not in self.reports:
            raise Refused("no answer")
        return self.reports[url]

    def accepts(self, address: tuple[str, int], _timeout: float) -> bool:
        if address[1] == REPORT.member.port:
            return self.reaches_postgresql
        return self.gate_listens and address[0] != "*" and UNIT in self.host.running()


@pytest.fixture
def app(host: Host, monkeypatch: pytest.MonkeyPatch) -> Application:
    (port,) = free_ports(1)
    options = GateOptions(agents=(FIRST, SECOND), listen=("127.0.0.1", port), listen_read_only=None)
    made = Application(host, options)
    monkeypatch.setattr(gate_service, "read_report", made.read_report)
    monkeypatch.setattr(gate_service, "accepts", made.accepts)
    return made


@pytest.fixture
def any_ca(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(gate_service, "load_tls", lambda _: ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT))


def test_the_service_gets_only_the_given_options(app: Application) -> None:
    port = app.options.listen[1]
    assert app.install() == {"AGENTS": f'"{FIRST} {SECOND}"', "LISTEN": f'"127.0.0.1:{port}"'}
    assert app.host.changes == ["daemon-reload", f"enable --now {UNIT}"]
    assert str(port) in app.said[-1]
    assert [file.name for file in app.host.path("/etc/pgregent-gate").iterdir()] == ["env"]


@pytest.mark.usefixtures("any_ca")
def test_every_option_reaches_the_service(app: Application) -> None:
    read_only, pooler, status = free_ports(3)
    etc = app.host.path("/etc/pgregent-gate")
    etc.mkdir(mode=0o700)
    found = app.install(
        listen_read_only=("127.0.0.1", read_only),
        listen_pooler=("127.0.0.2", pooler),
        listen_status=("127.0.0.1", status),
        pooler_port=6543,
        scope='a"b',
        site="east",
        hold_timeout=0.0,
        cacert=app.host.write(app.host.root / "given.crt", "the CA"),
    )
    del found["AGENTS"], found["LISTEN"]
    assert found == {
        "CACERT": f'"{etc}/ca.crt"',
        "LISTEN_READ_ONLY": f'"127.0.0.1:{read_only}"',
        "LISTEN_POOLER": f'"127.0.0.2:{pooler}"',
        "POOLER_PORT": '"6543"',
        "LISTEN_STATUS": f'"127.0.0.1:{status}"',
        "SCOPE": r'"a\"b"',
        "SITE": '"east"',
        "HOLD_TIMEOUT": '"0.0"',
    }
    assert (etc / "ca.crt").read_text() == "the CA"
    modes = [app.host.access(path)[-3:] for path in (etc, etc / "env", etc / "ca.crt")]
    assert modes == ["755", "644", "644"]


def test_only_new_options_restart_a_running_gate(app: Application) -> None:
    app.install()
    with socket.create_server(app.options.listen):  # As the running gate does.
        app.install()
        assert f"stop {UNIT}" not in app.host.changes
        assert "SITE" in app.install(site="east")
        assert app.host.changes == [f"stop {UNIT}", "daemon-reload", f"enable --now {UNIT}"]
        assert any("closes its sessions" in line for line in app.said)
        app.host.unit(UNIT).is_running = False
        with pytest.raises(Refused, match="could not listen"):
            app.install()


def test_without_the_package_the_unit_is_written(app: Application) -> None:
    app.host.path(PACKAGE_UNIT).unlink()
    app.install()
    assert app.host.path(f"/etc/systemd/system/{UNIT}.service").exists()


def test_unusable_options_change_nothing(app: Application) -> None:
    file = app.host.write(app.host.root / "given.pem", "no certificate")
    app.refuses("neither --state-file nor --cert", state_file=file)
    app.refuses("neither --state-file nor --cert", cert=file)
    app.refuses("could not load", cacert=file)
    app.refuses("different ports", listen_status=("127.0.0.2", app.options.listen[1]))
    app.refuses("no privileges", listen_read_only=("127.0.0.1", 1023))
    with socket.create_server(app.options.listen):
        app.refuses("could not listen")
    app.host.uid = 1000
    app.refuses("sudo")


@pytest.mark.usefixtures("any_ca")
def test_a_private_key_is_not_made_public(app: Application) -> None:
    file = app.host.write(app.host.root / "host.pem", "-----BEGIN PRIVATE KEY-----")
    app.refuses("private key", cacert=file)


def test_one_usable_member_is_enough_and_necessary(app: Application) -> None:
    app.reaches_postgresql = False
    app.refuses("no member can be used")
    app.reaches_postgresql = True
    del app.reports[FIRST]
    app.said.clear()
    app.install()
    assert [FIRST in line for line in app.said if line.startswith("warning")] == [True]


def test_the_agents_must_lead_to_one_primary(app: Application) -> None:
    app.reports[SECOND] = replace(REPORT, register=replace(REPORT.register, system_id="2"))
    app.refuses("belong to different clusters")
    app.reports[SECOND] = replace(REPORT, scope="promoted-copy")
    app.refuses("none replaces the other")


def test_a_gate_that_does_not_work_is_no_success(app: Application) -> None:
    app.gate_listens = False
    with pytest.raises(Unavailable, match="does not listen"):
        app.install()
    app.host.unit(UNIT).crashes = True
    for app.gate_listens in (False, True):
        with pytest.raises(Unavailable, match="exits"):
            app.install()

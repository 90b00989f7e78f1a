"""`pgregent install` on a host whose files are in a temporary directory, whose systemd is a list of
units, and whose other hosts are off. test_production.py runs it on real hosts."""

import pwd
import socket
import subprocess
from collections.abc import Iterator
from dataclasses import dataclass, field, replace
from pathlib import Path

import pytest
import yaml

from pgregent.postgres.system.plain_server import running_server
from pgregent.setup.hosts import (
    agent_start,
    debian_defaults,
    existing_server,
    steps,
    system_files,
    systemd,
)
from tests.rigs.postgresql import pg
from tests.rigs.postgresql.plain_server import PlainServer, plain_servers
from tests.setup.hosts.init_helpers import FOURTH, HOSTS, contents, edit, out, run, share

__all__ = ["out"]
pytestmark = pytest.mark.needs("etcd", "haproxy", "openssl", "root")
UNITS = {"pgregent-etcd", "pgregent", "pgregent-haproxy", "pgregent-haproxy-watch"}
INSTALL = ("install", "--force", "pgregent-hosts/db1")


@dataclass
class Host:
    etc: Path
    data_dir: Path
    running: set[str] = field(default_factory=set[str])
    enabled: set[str] = field(default_factory=set[str])
    masked: set[str] = field(default_factory=set[str])
    used_ports: set[int] = field(default_factory=set[int])
    clusters: str = ""
    """The output of pg_lsclusters."""
    commands: list[str] = field(default_factory=list[str])

    def systemctl(self, *arguments: str) -> subprocess.CompletedProcess[str]:
        verb, unit = arguments[0], arguments[-1]
        properties = {
            "--property=ActiveState": "active" if unit in self.running else "inactive",
            "--property=UnitFileState": "enabled" if unit in self.enabled else "disabled",
            "--property=LoadState": "masked" if unit in self.masked else "loaded",
            "--property=MainPID": "7" if unit in self.running else "0",
        }
        if verb == "show":
            return subprocess.CompletedProcess(arguments, 0, properties[arguments[2]], "")
        self.commands.append(f"{verb} {unit}")
        if verb == "enable":
            self.enabled.add(unit)
        if "--now" in arguments:
            self.running.add(unit)
        return subprocess.CompletedProcess(arguments, 0, "", "")

    def init(self, out: Path, *options: str) -> None:
        run("init", *HOSTS, *options)
        share(out, f"agent: {{postgresql: {{data_dir: {self.data_dir}}}}}")
        run("init")

    def install(self, *options: str) -> list[str]:
        """Return the commands that systemd has got."""
        self.commands.clear()
        run(*INSTALL, *options)
        return self.commands

    def refuses(self, why: object, *options: str) -> None:
        before = contents(self.etc), [*self.commands]
        assert str(why) in run(*INSTALL, *options, code=2)
        assert before == (contents(self.etc), self.commands)


@pytest.fixture
def servers(bin_dir: Path) -> Iterator[pg.Servers]:
    with plain_servers(bin_dir) as made:
        yield made


@pytest.fixture
def host(tmp_path: Path, servers: pg.Servers, monkeypatch: pytest.MonkeyPatch) -> Host:
    made = Host(tmp_path / "etc", servers.root / "pgregent/main")

    def nobody_there(*_: object) -> None:
        raise ConnectionRefusedError(111, "Connection refused")

    (tmp_path / "units").mkdir()
    monkeypatch.setattr(socket, "create_connection", nobody_there)
    monkeypatch.setattr(agent_start, "accepts", lambda *_: "pgregent" in made.running)
    monkeypatch.setattr(steps, "ETC", made.etc)
    monkeypatch.setattr(steps, "_BASES", tmp_path / "bases")
    monkeypatch.setattr(steps, "bind_error", lambda _, port=0: port in made.used_ports)
    monkeypatch.setattr(existing_server, "RECORD", tmp_path / "bases/existing-server.json")
    monkeypatch.setattr(existing_server, "UNITS", tmp_path / "units")
    monkeypatch.setattr(existing_server, "CLUSTER_DEFAULTS", tmp_path / "units/createcluster.conf")
    monkeypatch.setattr(existing_server, "running_servers", lambda _: [])
    monkeypatch.setattr(debian_defaults, "_output", lambda *_: made.clusters)
    monkeypatch.setattr(system_files, "_PACKAGE_UNIT", tmp_path)
    monkeypatch.setattr(systemd, "_RUNTIME", tmp_path)
    monkeypatch.setattr(systemd, "_SETTLE_S", 0)
    monkeypatch.setattr(systemd, "_systemctl", made.systemctl)
    monkeypatch.setattr("pgregent.cli.install.check_reload", lambda *_: made.commands.append("ask"))
    return made


def access(file: Path) -> tuple[str, int]:
    return pwd.getpwuid(file.stat().st_uid).pw_name, file.stat().st_mode & 0o777


def test_a_new_host_gets_its_files_and_services_once(host: Host, out: Path) -> None:
    host.init(out)
    assert not host.install("--check") and not host.etc.exists()
    host.install()
    assert host.running == host.enabled == UNITS
    assert contents(host.etc) == contents(out / "db1")
    found = {name: access(host.etc / name) for name in ("agent.yml", "etcd.pem", "ca.crt")}
    assert found == {
        "agent.yml": ("root", 0o640),
        "etcd.pem": ("etcd", 0o600),
        "ca.crt": ("root", 0o644),
    }
    assert access(host.data_dir.parent) == ("postgres", 0o700) and not host.data_dir.exists()
    assert not host.install()
    host.enabled.remove("pgregent")
    assert host.install() == ["enable pgregent"]
    host.refuses("--accept-change", "--accept-change", "port")


def test_only_the_services_of_changed_files_are_reloaded(host: Host, out: Path) -> None:
    host.init(out)
    host.install()
    edit(host.etc / "agent.yml", "tags: {}", "tags: {nofailover: true}")
    edit(out / "db1/agent.yml", "max_connections: 200", "max_connections: 300")
    assert host.install() == ["reload pgregent", "ask"]
    assert {"nofailover:", "300"} <= set(
        (host.etc / "agent.yml").read_text().replace("{", " ").split()
    )
    run("init", FOURTH)
    assert {"reload pgregent-haproxy", "restart pgregent-haproxy-watch"} <= set(host.install())
    assert "restart pgregent-etcd" not in host.commands
    run("init", "--remove", "db4")
    host.install()
    assert [file.name for file in host.etc.glob("members/db4.*")] == ["db4.removed"]
    assert not host.install()


def test_what_would_fail_is_refused_first(host: Host, out: Path) -> None:
    host.init(out)
    for spoiled, value, why in (
        (host.used_ports, 0, "does not have the address"),
        (host.used_ports, 8008, "port 8008"),
        (host.masked, "pgregent", "masked"),
    ):
        spoiled.add(value)
        host.refuses(why)
        spoiled.clear()
    host.data_dir.mkdir(parents=True)
    (host.data_dir / "PG_VERSION").write_text("9\n")
    host.refuses("PostgreSQL 9")
    edit(out / "db1/agent.yml", str(host.data_dir), "/absent/disk/main")
    host.refuses("/absent does not exist")
    edit(out / "db1/agent.yml", "tags: {}", "tags: 5")
    host.refuses(out / "db1/agent.yml")


def test_only_an_empty_cluster_of_debian_is_stopped(
    host: Host, out: Path, servers: pg.Servers
) -> None:
    host.init(out)
    server = PlainServer(servers, "debian")
    host.clusters = (
        f"15 mine 5432 online postgres {server.data_dir} log\n15 far 5433 online postgres / log"
    )
    host.used_ports.add(5432)
    (table := server.data_dir / "base/1/16384").touch()
    host.refuses("--existing-server")
    table.unlink()
    assert host.install()[:2] == ["stop postgresql@15-mine", "mask postgresql@15-mine"]


def test_another_host_of_an_existing_server_only_starts_its_services(host: Host, out: Path) -> None:
    host.init(out, "--existing-server", "db2")
    host.refuses("--accept-change", "--accept-change", "port")
    assert "`pgregent install` on db2, db3" in run(*INSTALL)
    assert host.running == UNITS and contents(host.etc) == contents(out / "db1")


def test_the_existing_server_is_linked_and_left_alone(
    host: Host, out: Path, servers: pg.Servers, monkeypatch: pytest.MonkeyPatch
) -> None:
    host.init(out, "--existing-server", "db1")
    host.refuses("runs none")
    server = PlainServer(servers, "mine")
    server.append("postgresql.conf", f"unix_socket_directories = '{servers.root}'\n")
    server.append("pg_hba.conf", "local all postgres peer\n")
    server.pg_ctl("start")
    server.sql("CREATE ROLE postgres SUPERUSER LOGIN")
    found = running_server(server.data_dir)
    assert found is not None and (found.port, found.socket_dir) == (server.port, str(servers.root))
    monkeypatch.setattr(existing_server, "running_servers", lambda _: [replace(found, port=5432)])
    host.used_ports.add(5432)
    host.clusters = f"15 mine 5432 online postgres {server.data_dir} log"
    before = sorted(server.data_dir.iterdir()), server.sql("SELECT count(*) FROM pg_roles")

    host.refuses("--accept port")
    host.install("--accept-change", "port")
    assert host.running == UNITS and host.data_dir.resolve() == server.data_dir
    assert before == (
        sorted(server.data_dir.iterdir()),
        server.sql("SELECT count(*) FROM pg_roles"),
    )
    assert host.install("--accept-change", "fsync") == ["reload pgregent"]

    edit(out / "cluster.yml", "existing_server: db1\n", "")
    run("init")
    host.install()
    agent = yaml.safe_load((host.etc / "agent.yml").read_text())
    assert agent["postgresql"]["listen"] == "192.0.2.11,127.0.0.1:5432"

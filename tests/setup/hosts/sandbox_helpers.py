"""A host in a temporary directory, on which `init`, `install` and `dcs` run as any user.

Its files are real. Systemd, the files' owners, the certificates and the other hosts are models, so
nothing outside the directory changes, and nothing is sent. test_production.py has the real ones.
"""

import importlib
import io
import json
import os
import pkgutil
import re
import secrets
import subprocess
from collections.abc import Callable, Generator
from contextlib import contextmanager
from dataclasses import dataclass, field
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest
from click.testing import CliRunner

import pgregent.setup.hosts
from pgregent.cli import install as install_command
from pgregent.cli.main import main
from pgregent.setup.hosts import (
    agent_start,
    certificates,
    dcs_rebuild,
    debian_defaults,
    etcd_join,
    gate_service,
    other_hosts,
    ownership,
    proxy_clients,
    steps,
    system_files,
    systemd,
)
from pgregent.setup.hosts.services import SERVICES
from tests.setup.hosts.init_helpers import HOSTS, contents, share

DB1, DB2, DB3 = (host.partition("=")[2] for host in HOSTS)
AGENT, ETCD, ZOOKEEPER = 8008, 2379, 2181
USERS = {"root": 0, "postgres": 101, "etcd": 102, "haproxy": 103, "zookeeper": 104}
PACKAGE_UNIT = "/usr/lib/systemd/system/pgregent.service"
_ROOT = "@ROOT@"
_FOLDERS: dict[str, dict[str, str]] = {}
_MOVED = ("/etc/", "/run/", "/var/lib/", "/usr/bin/", "/usr/sbin/", "/usr/share/", PACKAGE_UNIT)


@dataclass
class Unit:
    is_running: bool = False
    is_enabled: bool = False
    is_masked: bool = False
    pid: int = 7
    crashes: bool = False
    """Whether systemd keeps restarting it."""


@dataclass
class Peer:
    """A server that listens. `role` is "member" for etcd with a majority, or ZooKeeper's mode."""

    role: str = ""
    cluster_id: int = 1
    status: dict[str, Any] | None = None
    rejection: Callable[[Path], Exception | None] = lambda _: None
    """How a connection with the certificates of a folder fails."""


@dataclass
class Network:
    peers: dict[tuple[str, int], Peer] = field(default_factory=dict)
    members: list[dict[str, Any]] = field(default_factory=list)
    """etcd's list of members."""
    refusals: list[str] = field(default_factory=list)
    """etcd's answers to the next changes of that list."""

    def add_member(self, name: str, address: str, *, has_started: bool = True) -> None:
        member = {"ID": f"id-{name}", "name": name, "peerURLs": [f"https://{address}:2380"]}
        self.members.append(member | ({"clientURLs": []} if has_started else {}))

    def etcd_runs_on(self, *addresses: str, role: str = "member") -> None:
        self.peers |= {(address, ETCD): Peer(role) for address in addresses}
        if not self.members:
            for number, address in enumerate((DB1, DB2, DB3), 1):
                self.add_member(f"db{number}", address)

    @contextmanager
    def connect(self, server: other_hosts.Server, folder: Path) -> Generator[_Link]:
        peer = self.peers.get((server.address, server.port))
        if peer is None:
            raise ConnectionRefusedError(111, "Connection refused")
        if error := peer.rejection(folder):
            raise error
        yield _Link(lambda request: self._answer(peer, request))

    def _answer(self, peer: Peer, request: str) -> str:
        if request == "srvr":
            return f"Version: 3\nMode: {peer.role}\n" if peer.role else "not serving requests\n"
        verb, path, _ = request.split(" ", 2)
        document = peer.status
        if (verb, path) == ("GET", "/health"):
            document = {"health": "true" if peer.role else "false"}
        elif verb == "POST":
            body = json.loads(request.partition("\r\n\r\n")[2])
            document = self._change_members(peer, path.rpartition("/")[2], body)
        return "HTTP/1.1 200 OK\r\n\r\n" + ("" if document is None else json.dumps(document))

    def _change_members(self, peer: Peer, action: str, body: Any) -> dict[str, Any]:
        if action != "list" and self.refusals:
            return {"message": self.refusals.pop(0)}
        if action == "remove":
            self.members[:] = [one for one in self.members if one["ID"] != body["ID"]]
        elif action == "add":
            self.members.append({"ID": "id-new", **body})
        return {"header": {"cluster_id": peer.cluster_id}, "members": self.members}


class _Link:
    """The part of a socket that the clients use."""

    def __init__(self, answer: Callable[[str], str]) -> None:
        self._answer = answer
        self._sent = b""
        self._response: io.BytesIO | None = None

    def sendall(self, data: bytes) -> None:
        self._sent += data

    def makefile(self, _mode: str) -> io.BytesIO:
        self._response = self._response or io.BytesIO(self._answer(self._sent.decode()).encode())
        return self._response

    def recv(self, size: int) -> bytes:
        return self.makefile("rb").read(size)

    def settimeout(self, _seconds: float) -> None:
        pass

    def close(self) -> None:
        pass


class Host:
    """This is db1, with all programs and the Debian package, until a test changes that."""

    def __init__(self, root: Path) -> None:
        self.root = root
        self.out = root / "pgregent-hosts"
        self.etc = self.path("/etc/pgregent")
        self.data_dir = self.path("/var/lib/postgresql/pgregent/main")
        self.address = DB1
        self.uid = 0
        self.major = 15
        self.network = Network()
        self.units: dict[str, Unit] = {}
        self.changes: list[str] = []
        """The commands that systemd has got, without the queries."""
        self.failing: set[str] = set()
        """The commands of systemctl that fail."""
        self.dcs_can_serve = True
        self.used_ports: set[int] = set()
        self.exposed: set[Path] = set()
        """The files and directories that postgres can change."""
        self.owners: dict[Path, tuple[int, int]] = {}
        self.run_as_postgres: list[str] = []
        self.reload_checks: list[str] = []
        self.servers: dict[str, proxy_clients.Server] = {}
        """What the members' PostgreSQL servers answer."""
        for folder in ("/run/systemd/system", "/etc/systemd/system", "/var/lib/postgresql"):
            self.path(folder).mkdir(parents=True)
        for file in (PACKAGE_UNIT, *(file for one in SERVICES.values() for file in one.programs)):
            self.write(file, "")

    def path(self, *parts: str | Path) -> Path:
        """Return where a path of the host is."""
        path = Path(*parts)
        return self.root / path.relative_to("/") if str(path).startswith(_MOVED) else path

    def write(self, file: str | Path, text: str) -> Path:
        path = self.path(file)
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(text)
        return path

    def add_program(self, name: str, script: str) -> None:
        self.write(self.root / "bin" / name, f"#!/bin/sh\n{script}\n").chmod(0o755)

    def unit(self, name: str) -> Unit:
        return self.units.setdefault(name, Unit())

    def running(self) -> set[str]:
        return {name for name, unit in self.units.items() if unit.is_running}

    def access(self, file: Path) -> str:
        """Return a file's owner, group and mode, as in "root:postgres 640"."""
        names = {number: name for name, number in USERS.items()}
        uid, gid = self.owners.get(file, (0, 0))
        return f"{names[uid]}:{names[gid]} {file.stat().st_mode & 0o777:o}"

    def pgregent(self, *arguments: str, code: int = 0) -> str:
        """Run a command, and return its output. `changes` then has only its commands."""
        self.changes.clear()
        done = CliRunner().invoke(main, arguments, catch_exceptions=False)
        assert done.exit_code == code, done.output
        return done.output

    def init(self, *options: str, hosts: tuple[str, ...] = HOSTS) -> None:
        """Write the folders. That takes most of a test's time, so equal ones are copied."""
        root = str(self.root)
        key = " ".join((*hosts, *options)).replace(root, _ROOT)
        if key not in _FOLDERS:
            self.pgregent("init", *hosts, *options)
            share(self.out, f"agent:\n  postgresql:\n    data_dir: {self.data_dir}")
            self.pgregent("init")
            _FOLDERS[key] = {n: one.replace(root, _ROOT) for n, one in contents(self.out).items()}
        for name, text in _FOLDERS[key].items():
            self.write(self.out / name, text.replace(_ROOT, root))

    def install(self, *options: str, name: str = "db1", code: int = 0) -> str:
        return self.pgregent("install", str(self.out / name), "--force", *options, code=code)

    def refuses(self, *arguments: str) -> str:
        """Run a command, by default `install`, which must refuse without any change."""
        before = self._files()
        said = self.pgregent(*arguments, code=2) if arguments else self.install(code=2)
        assert (self._files(), self.changes) == (before, [])
        return said

    def _files(self) -> dict[Path, bytes | None]:
        return {one: one.read_bytes() if one.is_file() else None for one in self.root.rglob("*")}

    def systemctl(self, *arguments: str) -> subprocess.CompletedProcess[str]:
        verb, name = arguments[0], arguments[-1]
        if verb in self.failing:
            return subprocess.CompletedProcess(arguments, 1, "", "Job failed.\nSee below.")
        if verb == "show":
            value = self._property(self.unit(name), arguments[2].partition("=")[2])
            return subprocess.CompletedProcess(arguments, 0, f"{value}\n", "")
        self.changes.append(" ".join(arguments))
        if verb != "daemon-reload":
            self._change(name, verb, is_now="--now" in arguments)
        return subprocess.CompletedProcess(arguments, 0, "", "")

    def _property(self, unit: Unit, name: str) -> object:
        unit.pid += unit.crashes
        return {
            "ActiveState": "active" if unit.is_running else "inactive",
            "UnitFileState": "enabled" if unit.is_enabled else "disabled",
            "LoadState": "masked" if unit.is_masked else "loaded",
            "MainPID": unit.pid * unit.is_running,
        }[name]

    def _change(self, name: str, verb: str, *, is_now: bool) -> None:
        unit = self.unit(name)
        unit.is_masked |= verb == "mask"
        if verb in ("enable", "disable"):
            unit.is_enabled = verb == "enable"
        if is_now or verb in ("stop", "restart"):
            unit.is_running = verb in ("enable", "restart")
            if port := {"pgregent-etcd": ETCD, "pgregent-zookeeper": ZOOKEEPER}.get(name):
                self.network.peers.pop((self.address, port), None)
                if unit.is_running:
                    self.network.peers[self.address, port] = self._dcs_server(port)

    def _dcs_server(self, port: int) -> Peer:
        """Return what this host's DCS server becomes with its present files."""
        others = [peer for (_, at), peer in self.network.peers.items() if at == port]
        serving = [peer for peer in others if peer.role not in ("", "standalone")]
        if not self.dcs_can_serve:
            return Peer()
        if port == ZOOKEEPER:
            listed = re.findall(r"(?m)^server\.", (self.etc / "zoo.cfg").read_text())
            if len(listed) == 1:
                return Peer("standalone")
            waiting = [peer for peer in others if not peer.role]
            return Peer("follower" if serving else "leader" if waiting else "")
        join = self.etc / "etcd-join.env"
        if join.exists() and "STATE=new" in join.read_text():
            return Peer("member", cluster_id=2)
        return Peer("member", serving[0].cluster_id) if serving else Peer()

    def bind_error(self, address: str, port: int = 0) -> int | None:
        return 98 if address != self.address or port in self.used_ports else None

    def changeable_part(self, path: Path) -> Path | None:
        return next((one for one in (*reversed(path.parents), path) if one in self.exposed), None)

    def chown(self, path: Path, uid: int, gid: int) -> None:
        final = re.sub(r"^\.(.*)\.pgregent$", r"\1", path.name)
        self.owners[path.with_name(final)] = (uid, gid)
        self.exposed.discard(path.with_name(final))

    def as_postgres(self, *command: str | Path) -> subprocess.CompletedProcess[str]:
        self.run_as_postgres.append(str(command[0]))
        return subprocess.run(("env", *command), capture_output=True, text=True, check=False)


def _user(name: str) -> SimpleNamespace:
    return SimpleNamespace(pw_uid=USERS[name], pw_gid=USERS[name])


def _move_paths(made: Host, patch: Callable[..., None]) -> None:
    for found in pkgutil.iter_modules(pgregent.setup.hosts.__path__):
        module = importlib.import_module(f"pgregent.setup.hosts.{found.name}")
        if found.name not in (
            "proxy_files",
            "services",
            "templates",
        ):  # They make the files' texts.
            for name, value in vars(module).items():
                if isinstance(value, Path):
                    patch(module, name, made.path(value))
    for module in (debian_defaults, etcd_join, system_files, systemd):
        patch(module, "Path", made.path)


def _model_certificates(patch: Callable[..., None]) -> None:
    def new_ca(_name: str) -> certificates.Ca:
        return certificates.Ca(certificates=f"ca-{secrets.token_hex(4)}\n", key="key\n")

    def issue(
        ca: certificates.Ca, _key: Path, host: str, _names: object, previous: str, **_: bool
    ) -> str:
        is_valid = previous.partition("\n")[0] in ca.certificates.split()
        return previous if is_valid else f"{ca.certificates}{host} {secrets.token_hex(4)}\n"

    patch(certificates, "new_ca", new_ca)
    patch(certificates, "issue", issue)
    patch(certificates, "have_common", lambda one, other: bool({*one.split()} & {*other.split()}))
    patch(certificates, "have_expired", lambda _: False)
    patch(certificates, "find_issuer", lambda ca, _: ca.certificates)
    patch(certificates, "issuers", lambda _, pem: {pem.read_text().split()[0]})
    patch(certificates, "verify", lambda *_: None)


@pytest.fixture
def host(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Host:
    made = Host(tmp_path.resolve())
    network = made.network
    patch = monkeypatch.setattr
    monkeypatch.chdir(made.root)
    monkeypatch.setenv("PATH", f"{made.root}/bin:{os.environ['PATH']}")
    made.add_program("pg_lsclusters", "")
    made.add_program("dpkg-query", "exit 1")
    made.add_program("ss", "")
    _move_paths(made, patch)
    _model_certificates(patch)
    patch(systemd, "_systemctl", made.systemctl)
    patch(os, "geteuid", lambda: made.uid)
    patch(os, "fsync", lambda _: None)
    patch(os, "chown", made.chown)
    patch(os, "fchown", lambda fd, *ids: made.chown(Path(f"/proc/self/fd/{fd}").readlink(), *ids))
    patch(ownership, "pwd", SimpleNamespace(getpwnam=_user))
    patch(ownership, "changeable_part", made.changeable_part)
    patch(ownership, "as_postgres", made.as_postgres)
    patch(other_hosts, "connect", network.connect)
    patch(other_hosts, "accepts", lambda address, _: address in network.peers)
    patch(proxy_clients, "ask_members", lambda *_: made.servers)
    patch(agent_start, "accepts", lambda *_: made.unit("pgregent").is_running)
    patch(steps, "bind_error", made.bind_error)
    patch(steps, "upgraded_bin_dir", SimpleNamespace(find=lambda *_: made.root))
    patch(steps, "postgres_version", lambda _: SimpleNamespace(major=made.major))
    patch(system_files, "_SEARCHED", str(made.root / "bin"))
    patch(install_command, "check_reload", lambda _, name: made.reload_checks.append(name))
    patch(systemd, "_SETTLE_S", 0.0)
    patch(gate_service, "_START_S", 0.0)
    for module in (agent_start, dcs_rebuild, etcd_join, other_hosts):
        patch(module, "attempts", lambda *_, **__: range(3))
    return made

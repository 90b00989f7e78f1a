"""Three hosts, each with an etcd member; two or three of them run PostgreSQL and its manager.
With sites there is a fourth host, the witness, and each site has one etcd member.

Needs mount, network and pid namespaces of its own, whose end removes everything that it starts.
"""

import os
import signal
import subprocess
import sys
from collections.abc import Callable, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Any

import psycopg
import yaml

from bench.harm.results import ASYNCHRONOUS, PATRONI, PGREGENT, Entrant
from bench.hosts.etcd import Etcd, host_environment, request
from bench.hosts.switch import Switch
from bench.race.competitor import STREAMING, write
from bench.timeout import SHORT_TIMEOUT
from tests.rigs.chaos.net import Host, on, processes_in, run
from tests.rigs.cluster.command import COMMAND
from tests.rigs.cluster.plain import as_servers_user, own
from tests.rigs.cluster.processes import send
from tests.rigs.waiting import until

TIMERS = {"ttl": 30, "loop_wait": 10, "retry_timeout": 10}
DATA = Path("/run/harm")
NETWORK = "192.0.2"
REST = 8008
_ROUND_TRIP_MS = 10
_COMMANDS = {PGREGENT: (*COMMAND, "agent"), PATRONI: (sys.executable, "-m", "patroni")}
_START_S = 240.0
_SITES = {"n1": "east", "n2": "east", "n3": "west"}
_CONFIRMING = "SELECT host(client_addr) FROM pg_stat_replication WHERE sync_state = 'quorum'"


def wait[T](what: str, condition: Callable[[], T | None], timeout: float) -> T:
    """Return the first true result of `condition`, for which a server may be unreachable at times.
    Raises AssertionError after the timeout."""

    def attempt() -> T | None:
        with suppress(psycopg.Error, OSError):
            return condition()
        return None

    return until(what, attempt, timeout=timeout, every=1.0)


def connect(host: Host) -> psycopg.Connection:
    """Open a session from the host itself, so that no fault of the network separates the two."""
    login = "user=postgres dbname=postgres sslmode=disable gssencmode=disable connect_timeout=3"
    with on(host):
        return psycopg.connect(f"host={host.address} {login}", autocommit=True)


def query(host: Host, statement: str) -> list[Any]:
    """Return the first column of a statement's rows. Raises psycopg.Error."""
    with connect(host) as conn:
        cursor = conn.execute(statement.encode())
        return [row[0] for row in cursor] if cursor.description else []


class Cluster:
    """The hosts' data are in memory, and their logs in `logs`. `guests` are further hosts on the
    switch, on which the cluster runs nothing."""

    def __init__(
        self, entrant: Entrant, bin_dir: Path, logs: Path, guests: Sequence[Host] = ()
    ) -> None:
        self.entrant, self._bin_dir, self._logs = entrant, bin_dir, logs
        numbers = (1, 2, 3, 4) if entrant.has_sites else (1, 2, 3)
        self.hosts = [Host(f"n{n}", f"{NETWORK}.{n}", f"n{n}") for n in numbers]
        self._sites = _SITES if entrant.has_sites else {}
        self.members = self.hosts[: entrant.members]
        self._children: list[subprocess.Popen[bytes]] = []
        for place in ("/run", "/dev/shm"):
            run("mount", "--no-mtab", "-t", "tmpfs", "none", place)
        for host in (*self.hosts, *guests):
            run("ip", "netns", "add", host.namespace)
            (DATA / host.name).mkdir(parents=True)
            own(DATA / host.name)
        self.switch = Switch([*self.hosts, *guests])
        self.switch.delay(_ROUND_TRIP_MS)
        self.etcd = Etcd([self.hosts[0], *self.hosts[-2:]])

    def site_of(self, member: Host) -> list[Host]:
        """Return the hosts in a member's site; without sites, only its own."""
        site = self._sites.get(member.name)
        return [h for h in self.members if self._sites.get(h.name) == site] if site else [member]

    def start(self) -> None:
        """Create the cluster, with the first host as its primary."""
        first, *others = self.members
        for host in self.etcd.hosts:
            self._start_etcd(host)
        wait("etcd has a leader", self.etcd.leader, _START_S)
        self._start_agent(first)
        wait("the first member is primary", self.primary, _START_S)
        for host in others:
            self._start_agent(host)
        wait("all standbys stream", self.healthy_primary, _START_S)

    def configuration(self, host: Host) -> dict[str, Any]:
        """Return the content of a member's file, which does not depend on the competitor."""
        rest, server = f"{host.address}:{REST}", f"{host.address}:5432"
        parameters = {"shared_buffers": "16MB", "wal_log_hints": "on"}
        site = self._sites.get(host.name)
        return {
            "scope": "harm",
            "name": host.name,
            **({"site": site} if site else {}),
            "restapi": {"listen": rest, "connect_address": rest},
            "etcd3": {"hosts": self.etcd.addresses},
            "watchdog": {"mode": "off"},
            "bootstrap": {
                "dcs": {
                    **TIMERS,
                    **({} if self.entrant.mode == ASYNCHRONOUS else SHORT_TIMEOUT),
                    "synchronous_mode": False if self.entrant.mode == ASYNCHRONOUS else "quorum",
                    **({"synchronous_cross_site": "prefer_remote"} if site else {}),
                    "postgresql": {"use_pg_rewind": True, "parameters": parameters},
                },
                "initdb": [{"encoding": "UTF8"}, {"locale": "C.UTF-8"}, "data-checksums"],
            },
            "postgresql": {
                "listen": server,
                "connect_address": server,
                "data_dir": str(DATA / host.name / "data"),
                "bin_dir": str(self._bin_dir),
                "authentication": {
                    "superuser": {"username": "postgres", "password": "unused"},
                    "replication": {"username": "replicator", "password": "unused"},
                },
                "parameters": {"unix_socket_directories": str(DATA / host.name)},
                "pg_hba": [
                    "local all all trust",
                    f"host all all {NETWORK}.0/24 trust",
                    f"host replication all {NETWORK}.0/24 trust",
                ],
            },
        }

    def configure(self, **changes: object) -> None:
        """Change the dynamic configuration. Raises OSError."""
        request(self.members[0], REST, "PATCH", "/config", changes)

    def switch_over(self, primary: Host, candidate: Host) -> None:
        """Request a switchover. Raises OSError, also if it takes long."""
        asked = {"leader": primary.name, "candidate": candidate.name}
        request(primary, REST, "POST", "/switchover", asked)

    def primary(self) -> Host | None:
        """Return the member that passes a load balancer's check for the primary."""
        return next((host for host in self.members if _passes(host, "/primary")), None)

    def healthy_primary(self) -> Host | None:
        """Return the primary if all others stream from it, in the cluster's mode, and pass the
        check for a standby. Those in its own site need not be synchronous. Raises psycopg.Error."""
        primary = self.primary()
        standbys = [host for host in self.members if host is not primary]
        if primary is None or not all(_passes(host, "/replica") for host in standbys):
            return None
        states = query(primary, STREAMING)
        if self.entrant.has_sites:
            remote = {host.address for host in standbys if host not in self.site_of(primary)}
            is_in_mode = remote <= set(query(primary, _CONFIRMING))
        else:
            wanted = {"async"} if self.entrant.mode == ASYNCHRONOUS else {"quorum", "sync"}
            is_in_mode = set(states) <= wanted
        return primary if is_in_mode and len(states) == len(standbys) else None

    def signal(self, host: Host, number: signal.Signals) -> None:
        """Signal every process of a host, also those that are started meanwhile."""
        done: set[int] = set()
        while rest := processes_in(host.namespace) - done:
            send(sorted(rest), number)
            done |= rest

    def power_off(self, hosts: Sequence[Host]) -> None:
        """The hosts' packets are lost first, so that no peer sees a connection close."""
        self.switch.cut_off(hosts)
        for host in hosts:
            self.signal(host, signal.SIGKILL)

    def boot(self, host: Host) -> None:
        """Start a member's host after all its processes were killed."""
        if host in self.etcd.hosts:
            self._start_etcd(host)
        self._start_agent(host)

    def _start_etcd(self, host: Host) -> None:
        command = self.etcd.command(host, DATA / host.name / "etcd")
        self.spawn(host, command, f"{host.name}-etcd.log")

    def _start_agent(self, host: Host) -> None:
        file = write(DATA / host.name / "node.yml", yaml.safe_dump(self.configuration(host)))
        command = (*as_servers_user(), *_COMMANDS[self.entrant.competitor], str(file))
        self.spawn(host, command, f"{host.name}.log")

    def spawn(self, host: Host, command: Sequence[str], log_name: str) -> None:
        """Killed processes are reaped first: a zombie's pid file would still seem to be in use."""
        self._children = [child for child in self._children if child.poll() is None]
        home = DATA / host.name
        with (self._logs / log_name).open("ab") as log:
            child = subprocess.Popen(
                [*host.prefix, *command],
                cwd=home,
                env=host_environment(HOME=str(home)),
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                start_new_session=True,
            )
        self._children.append(child)

    def save_server_logs(self) -> None:
        """Copy the logs that PostgreSQL wrote beside its data."""
        for log in {*DATA.glob("*/*.log"), *DATA.glob("*/data/*.log"), *DATA.glob("*/data/log/*")}:
            with suppress(OSError):
                name = str(log.relative_to(DATA)).replace(os.sep, "-")
                (self._logs / name).write_bytes(log.read_bytes())


def _passes(host: Host, check: str) -> bool:
    try:
        request(host, REST, "GET", check)
    except OSError:
        return False
    return True

"""Runs PostgreSQL without pgregent, as the baseline of benchmarks and for tests of the rigs."""

import os
import secrets
import shutil
import signal
import subprocess
from collections.abc import Mapping, Sequence
from contextlib import nullcontext
from dataclasses import dataclass, field
from pathlib import Path

import psycopg

from pgregent.postgres.programs.installation import service_owner
from tests.rigs.chaos.net import Host, on
from tests.rigs.cluster.processes import alive, descendants, kill_all_of, send, working_in
from tests.rigs.places import make_directory
from tests.rigs.ports import free_port
from tests.rigs.waiting import LIMIT_S, until

SUPERUSER = "postgres"


@dataclass(frozen=True, slots=True)
class Identity:
    """The user and groups with which a server is started. None keeps those of the test process."""

    user: int | None = None
    group: int | None = None
    extra_groups: tuple[int, ...] | None = None


def as_postgres() -> Identity:
    """Return the identity for servers: an unprivileged user if the tests run as root."""
    owner = service_owner()
    return Identity() if owner is None else Identity(owner.uid, owner.gid, ())


def as_servers_user() -> list[str]:
    """Return a prefix that runs a command as the servers' user, but with root's access to files,
    because this Python may be installed in root's home directory."""
    identity = as_postgres()
    if identity.user is None:
        return []
    return [
        *("setpriv", f"--reuid={identity.user}", f"--regid={identity.group}", "--clear-groups"),
        *("--inh-caps=+dac_override", "--ambient-caps=+dac_override"),
    ]


def own(path: Path) -> None:
    """Give `path` to the user that runs PostgreSQL."""
    identity = as_postgres()
    if identity.user is not None and identity.group is not None:
        os.chown(path, identity.user, identity.group)


@dataclass(frozen=True, slots=True)
class PlainServer:
    """One server under `root`/`name`; all servers of a cluster share the password."""

    root: Path
    name: str
    port: int
    bin_dir: Path
    password: str
    parameters: Mapping[str, str] = field(default_factory=dict[str, str], compare=False)
    host: Host | None = field(default=None, compare=False)
    """The network namespace in which the server runs, or None for the caller's own."""

    @property
    def address(self) -> str:
        return self.host.address if self.host else "127.0.0.1"

    @property
    def data_dir(self) -> Path:
        return self.root / self.name

    @property
    def conninfo(self) -> str:
        return (
            f"host={self.address} port={self.port} user={SUPERUSER} dbname=postgres"
            f" password={self.password} sslmode=disable"
        )

    @property
    def upstream(self) -> str:
        """The `primary_conninfo` for a standby of this server, without `application_name`. It tries
        TLS first, as a standby under an agent does."""
        return f"host={self.address} port={self.port} user={SUPERUSER} password={self.password}"

    def run(self, tool: str, *arguments: str) -> None:
        """Run a PostgreSQL program as the servers' user. If it fails, raise an error with its
        output."""
        identity = as_postgres()
        done: subprocess.CompletedProcess[bytes] = subprocess.run(
            [self.bin_dir / tool, *arguments],
            cwd=self.root,
            env={"PATH": "/usr/bin:/bin", "LC_ALL": "C.UTF-8", "PGPASSWORD": self.password},
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            timeout=LIMIT_S,
            check=False,
            user=identity.user,
            group=identity.group,
            extra_groups=identity.extra_groups,
        )
        if done.returncode:
            raise RuntimeError(f"{tool} failed: {done.stdout.decode(errors='replace')}")

    def initdb(self, *options: str) -> None:
        """Create the data directory."""
        password_file = self.root / f"{self.name}.password"
        password_file.touch(0o600)
        password_file.write_text(self.password)
        own(password_file)
        self.run(
            "initdb", "-D", str(self.data_dir), "-U", SUPERUSER, "-E", "UTF8", "--no-sync",
            "--locale=C.UTF-8", "--auth=scram-sha-256", f"--pwfile={password_file}", "-k",
            *options,
        )  # fmt: skip
        password_file.unlink()
        if self.host:
            rules = [f"host {name} all samenet scram-sha-256\n" for name in ("all", "replication")]
            (self.data_dir / "pg_hba.conf").write_text("".join(rules))
        self.configure()

    def clone_of(self, source: PlainServer) -> None:
        """Replace the data directory by a copy of `source`'s, as its standby."""
        shutil.rmtree(self.data_dir, ignore_errors=True)
        self.run(
            "pg_basebackup", "-D", str(self.data_dir), "-d", source.upstream, "-X", "stream",
            "--checkpoint=fast", "--no-sync",
        )  # fmt: skip
        self.make_standby_of(source)

    def rewind_to(self, source: PlainServer) -> None:
        """Make this stopped server a standby of `source`, which has run a checkpoint since its
        promotion."""
        self.run(
            "pg_rewind", "-D", str(self.data_dir), "--source-server", source.conninfo, "--no-sync"
        )
        self.make_standby_of(source)

    def make_standby_of(self, source: PlainServer) -> None:
        """Make this stopped server a standby of `source`, which has all its WAL."""
        (self.data_dir / "postgresql.auto.conf").write_text("")
        (self.data_dir / "standby.signal").touch(0o600)
        own(self.data_dir / "standby.signal")
        self.follow(source)

    def follow(self, source: PlainServer) -> None:
        """Write the settings of a standby of `source`. A running server needs a reload."""
        self.configure(primary_conninfo=f"{source.upstream} application_name={self.name}")

    def configure(self, **settings: str) -> None:
        """Write postgresql.conf. These settings override the defaults and `parameters`."""
        base = {
            "listen_addresses": self.address,
            "port": str(self.port),
            "unix_socket_directories": "",
            "shared_buffers": "64MB",
            "hot_standby": "on",
            "wal_keep_size": "256MB",
            "wal_retrieve_retry_interval": "20ms",
            "restart_after_crash": "off",
            "logging_collector": "off",
        }
        merged = {**base, **self.parameters, **settings}
        lines = [f"{key} = '{value}'\n" for key, value in merged.items()]
        (self.data_dir / "postgresql.conf").write_text("".join(lines))

    def start(self, timeout: float = LIMIT_S) -> None:
        """Start the server and wait until it answers."""
        identity = as_postgres()
        place = on(self.host) if self.host else nullcontext()
        with place, (self.root / f"{self.name}.log").open("ab") as log:
            process: subprocess.Popen[bytes] = subprocess.Popen(
                [self.bin_dir / "postgres", "-D", str(self.data_dir)],
                cwd=self.data_dir,
                env={"PATH": "/usr/bin:/bin", "LC_ALL": "C.UTF-8"},
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                start_new_session=True,
                user=identity.user,
                group=identity.group,
                extra_groups=identity.extra_groups,
            )
        _postmasters.append(process)
        until(f"{self.name} answers", self.answers, timeout=timeout)

    def answers(self) -> bool:
        try:
            with psycopg.connect(self.conninfo) as conn:
                return conn.execute("SELECT 1").fetchone() == (1,)
        except psycopg.Error:
            return False

    def connect(self) -> psycopg.Connection:
        """Return a superuser's session in autocommit mode."""
        return psycopg.connect(self.conninfo, autocommit=True)

    def processes(self) -> set[int]:
        """Return the pids of the postmaster and of all processes that it started, including
        orphans."""
        return descendants(*working_in(self.data_dir))

    def postmaster(self) -> int:
        """Return the pid in postmaster.pid."""
        return int((self.data_dir / "postmaster.pid").read_text().split()[0])

    def wait_stopped(self) -> None:
        """Wait until every process has exited, and reap the postmaster."""
        until(f"{self.name} has stopped", lambda: not self.processes())
        reap()

    def kill(self) -> None:
        """Kill all processes of the server with SIGKILL, and reap the postmaster."""
        pids = self.processes()
        while pids:
            send(pids, signal.SIGKILL)
            reap()
            pids = {pid for pid in pids if alive(pid)} | self.processes()


_postmasters: list[subprocess.Popen[bytes]] = []


def reap() -> None:
    """Reap the postmasters that have exited, because a zombie would block the next start."""
    _postmasters[:] = [process for process in _postmasters if process.poll() is None]


class PlainCluster:
    """A context manager that runs a primary and standbys with quorum commit (ANY 1), without
    agents."""

    def __init__(
        self,
        bin_dir: Path,
        nodes: int = 3,
        parameters: Mapping[str, str] | None = None,
        hosts: Sequence[Host] = (),
        segment_mb: int = 16,
    ) -> None:
        self._segment_mb = segment_mb
        self.root = make_directory("pgregent-plain-")
        own(self.root)
        password = secrets.token_urlsafe(24)
        self.servers = [
            PlainServer(
                self.root, f"plain{number}", free_port(), bin_dir, password, parameters or {}, host
            )
            for number, host in enumerate(hosts or [None] * nodes, start=1)
        ]

    def __enter__(self) -> PlainCluster:
        try:
            first, *others = self.servers
            first.initdb(f"--wal-segsize={self._segment_mb}")
            first.start()
            for standby in others:
                standby.clone_of(first)
                standby.start()
            if others:
                require(first, others)
        except BaseException:
            self.__exit__()
            raise
        return self

    def __exit__(self, *_: object) -> None:
        kill_all_of(self.root)
        reap()
        shutil.rmtree(self.root)


def names(standbys: list[PlainServer]) -> str:
    """Return the value of synchronous_standby_names for ANY 1 of `standbys`."""
    return f"ANY 1 ({', '.join(server.name for server in standbys)})"


def require(primary: PlainServer, standbys: list[PlainServer]) -> None:
    """Make commits on `primary` wait for any one of `standbys`, and wait until all of them
    stream."""
    with primary.connect() as conn:
        conn.execute(f"ALTER SYSTEM SET synchronous_standby_names = '{names(standbys)}'".encode())
        conn.execute("SELECT pg_reload_conf()")

        def all_stream() -> bool:
            query = "SELECT count(*) FROM pg_stat_replication WHERE sync_state = 'quorum'"
            return conn.execute(query).fetchone() == (len(standbys),)

        until("all standbys stream", all_stream)

"""Runs real PostgreSQL servers for tests in temporary folders, without agents or guards."""

import asyncio
import atexit
import ctypes
import os
import shutil
import signal
import subprocess
import tempfile
from collections.abc import AsyncGenerator, Generator, Mapping
from contextlib import asynccontextmanager, contextmanager
from dataclasses import dataclass, field
from functools import cache, partial
from pathlib import Path
from typing import LiteralString

from pgregent.common.utilities.atomic_files import Owner, write_file
from pgregent.common.utilities.capture import tool_environment
from pgregent.core.errors import Unavailable
from pgregent.postgres.conf import agent_files
from pgregent.postgres.conf.setting_lines import Value
from pgregent.postgres.connections import sql
from pgregent.postgres.formats import conf_format
from pgregent.postgres.programs import installation, tools
from pgregent.postgres.queries import status as status_queries
from tests.rigs import waiting
from tests.rigs.logins import cheap_verifier
from tests.rigs.places import KEPT, fast_parent
from tests.rigs.ports import free_port

_libc = ctypes.CDLL(None)
SUPERUSER = "admin"
PASSWORD = "p'a\\s:s w%rd"
ADMIN = sql.Credentials(user=SUPERUSER, password=PASSWORD)
SMALL: Mapping[str, Value] = {
    "shared_buffers": "16MB",
    "max_wal_size": "256MB",
    "wal_keep_size": "128MB",
    "hot_standby_feedback": False,
    "unix_socket_directories": "",
    "listen_addresses": "127.0.0.1",
    "restart_after_crash": False,
    "logging_collector": False,
    "dynamic_shared_memory_type": "mmap",
}

eventually = partial(waiting.eventually, ignoring=Unavailable)
"""Waits like `waiting.eventually`, but also retries while a server does not answer."""


@contextmanager
def folder(owner: Owner | None, prefix: str = "pg-") -> Generator[Path]:
    """Yield a temporary folder that PostgreSQL's user can access. It is in memory if possible,
    because copying a data directory is most of a test's work."""
    path = Path(tempfile.mkdtemp(prefix=prefix, dir=fast_parent()))
    try:
        if owner is not None:
            os.chown(path, owner.uid, owner.gid)
        yield path
    finally:
        shutil.rmtree(path, ignore_errors=True)


@contextmanager
def small_disk(place: Path, megabytes: int) -> Generator[Path]:
    """Mount a tmpfs of this size at `place` during the block. This needs root."""
    place.mkdir()
    options = f"size={megabytes}m,mode=755"
    mount = ["mount", "-t", "tmpfs", "-o", options, "none", str(place)]
    subprocess.run(mount, check=True, timeout=waiting.LIMIT_S)
    try:
        yield place
    finally:
        # An agent keeps its disks open.
        subprocess.run(["umount", "--lazy", str(place)], check=True, timeout=waiting.LIMIT_S)


def descendants(pid: int) -> list[int]:
    """Return the pids of all descendants of a process."""
    parents: dict[int, list[int]] = {}
    for entry in Path("/proc").iterdir():
        if entry.name.isdigit():
            try:
                stat = (entry / "stat").read_text().rsplit(")", 1)[1].split()
            except OSError:
                continue
            parents.setdefault(int(stat[1]), []).append(int(entry.name))
    found, todo = list[int](), [pid]
    while todo:
        below = parents.get(todo.pop(), [])
        found += below
        todo += below
    return found


def _stop_with_tests() -> None:
    # PR_SET_PDEATHSIG causes an immediate shutdown, even if the tests are killed.
    _libc.prctl(1, signal.SIGQUIT)


@dataclass
class Pg:
    """One PostgreSQL server, which the test configures, starts and stops directly."""

    name: str
    bin_dir: Path
    data_dir: Path
    owner: Owner | None
    port: int = field(default_factory=free_port)
    process: subprocess.Popen[bytes] | None = None

    @property
    def server(self) -> sql.Server:
        return sql.Server("127.0.0.1", self.port)

    @property
    def passfile(self) -> Path:
        return self.data_dir.with_name(f"{self.name}.pgpass")

    @property
    def log(self) -> Path:
        return self.data_dir.with_name(f"{self.name}.log")

    def upstream(self, other: Pg) -> conf_format.Upstream:
        """Write this server's password file, and return its settings for streaming from `other`."""
        entry = conf_format.PassEntry(host="127.0.0.1", port="*", user=SUPERUSER, password=PASSWORD)
        write_file(self.passfile, conf_format.pass_file([entry]), self.owner)
        return conf_format.Upstream(
            host="127.0.0.1",
            port=other.port,
            user=SUPERUSER,
            passfile=self.passfile,
            application_name=self.name,
        )

    def configure(self, **parameters: Value) -> None:
        conf_format.ensure_base_conf(self.data_dir, self.data_dir, self.owner)
        text = agent_files.postgresql_conf({**SMALL, "port": self.port, **parameters})
        write_file(self.data_dir / conf_format.POSTGRESQL_CONF, text, self.owner)
        hba = ["host all all 127.0.0.1/32 scram-sha-256"]
        hba.append("host replication all 127.0.0.1/32 scram-sha-256")
        write_file(self.data_dir / "pg_hba.conf", agent_files.records_conf(hba), self.owner)

    def set_role(self, role: agent_files.Role) -> None:
        path = self.data_dir / conf_format.ROLE_CONF
        write_file(path, agent_files.role_conf(role), self.owner)

    def spawn(self) -> None:
        with open(self.log, "ab") as log:
            self.process = subprocess.Popen(
                [self.bin_dir / "postgres", "-D", self.data_dir],
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                cwd="/",
                env=tool_environment() | {"HOME": str(self.data_dir.parent)},
                start_new_session=True,
                preexec_fn=_stop_with_tests,  # noqa: PLW1509 (one system call)
                user=None if self.owner is None else self.owner.uid,
                group=None if self.owner is None else self.owner.gid,
                extra_groups=None if self.owner is None else [],
            )

    async def start(self) -> None:
        """Start and wait until connections are accepted."""
        self.spawn()

        async def answers() -> bool:
            assert self.process is not None
            if self.process.poll() is not None:
                raise AssertionError(f"{self.name} ended:\n{self.log.read_text()[-3000:]}")
            await sql.close(await sql.connect(self.server, ADMIN, timeout=2))
            return True

        await eventually(f"{self.name} starts", answers)

    def signal_all(self, number: int) -> None:
        """Signal the postmaster and everything below it."""
        if self.process is not None and self.process.poll() is None:
            for pid in (self.process.pid, *descendants(self.process.pid)):
                try:
                    os.kill(pid, number)
                except ProcessLookupError:
                    continue

    def stop(self, number: int = signal.SIGINT) -> None:
        """Stop the server. SIGINT is a fast shutdown, SIGQUIT is an immediate one, and SIGKILL
        kills all its processes at once."""
        if self.process is None:
            return
        below = descendants(self.process.pid)
        if number == signal.SIGKILL:
            self.signal_all(signal.SIGKILL)
        elif self.process.poll() is None:
            self.process.send_signal(number)
        try:
            self.process.wait(waiting.LIMIT_S)
        except subprocess.TimeoutExpired:
            self.signal_all(signal.SIGKILL)
            self.process.wait()
        # What is left of the server would keep the next one from starting.
        programs = [Path(f"/proc/{pid}/exe") for pid in below]
        waiting.until(f"{self.name} is gone", lambda: not any(map(Path.exists, programs)))
        self.process = None

    @asynccontextmanager
    async def session(
        self, settings: Mapping[str, str] | None = None
    ) -> AsyncGenerator[sql.Connection]:
        conn = await sql.connect(self.server, ADMIN, timeout=5, settings=settings)
        try:
            yield conn
        finally:
            await sql.close(conn)

    async def execute(self, query: LiteralString, *arguments: object) -> list[tuple[object, ...]]:
        """Run one statement in a new session, and return its rows as tuples."""
        async with self.session({"search_path": "public"}) as conn:
            cursor = await conn.execute(query, arguments or None)
            rows = await cursor.fetchall() if cursor.description else []
            return [tuple(row.values()) for row in rows]

    async def status(self) -> status_queries.PgStatus:
        async with self.session() as conn:
            return await status_queries.observe(conn)


@dataclass
class Servers:
    """Makes servers in one folder; `template` is a data directory fresh from initdb."""

    bin_dir: Path
    root: Path
    template: Path
    owner: Owner | None
    made: list[Pg] = field(default_factory=list[Pg])

    def _new(self, name: str) -> Pg:
        pg = Pg(name, self.bin_dir, self.root / name, self.owner)
        self.made.append(pg)
        return pg

    async def primary(self, name: str, **parameters: Value) -> Pg:
        """Start a primary from a copy of the template."""
        pg = self._new(name)
        copy_tree(self.template, pg.data_dir)
        pg.configure(**parameters)
        pg.set_role(agent_files.Role())
        await pg.start()
        return pg

    async def standby(self, name: str, of: Pg, **parameters: Value) -> Pg:
        """Start a standby from a copy of the template. Its upstream `of` must still have all its
        WAL."""
        pg = self._new(name)
        copy_tree(self.template, pg.data_dir)
        await self.start_standby(pg, of, **parameters)
        return pg

    async def start_standby(self, pg: Pg, of: Pg, **parameters: Value) -> None:
        """Configure `pg`, start it and wait until it streams from `of`."""
        pg.configure(**parameters)
        pg.set_role(agent_files.Role(upstream=pg.upstream(of)))
        conf_format.set_standby_signal(pg.data_dir, True, self.owner)
        await pg.start()
        await eventually(f"{pg.name} streams", lambda: streams(pg, of))

    def close(self) -> None:
        """Stop and remove all servers; the template stays."""
        for pg in self.made:
            # SIGKILL would leave the server's shared memory behind.
            pg.signal_all(signal.SIGCONT)
            pg.stop(signal.SIGQUIT)
            shutil.rmtree(pg.data_dir, ignore_errors=True)
            pg.log.unlink(missing_ok=True)
        self.made.clear()


async def streams(pg: Pg, of: Pg) -> bool:
    """Return whether `pg` streams from `of` on that server's timeline, and has replayed all its
    WAL."""
    here, there = await pg.status(), await of.status()
    receiver = here.walreceiver
    return (
        receiver is not None
        and (receiver.status, receiver.sender_port) == ("streaming", of.port)
        and receiver.received_timeline == there.timeline
        and here.replay_lsn >= there.flush_lsn
    )


def copy_tree(source: Path, target: Path) -> None:
    subprocess.run(["cp", "-a", "--", source, target], check=True, timeout=waiting.LIMIT_S)


async def make_template(bin_dir: Path, root: Path, owner: Owner | None) -> Path:
    """Run initdb, and return the new data directory."""
    pwfile, template = root / "pwfile", root / "template"
    write_file(pwfile, cheap_verifier(PASSWORD), owner)
    await tools.initdb(bin_dir, template, superuser=SUPERUSER, pwfile=pwfile, owner=owner)
    return template


@cache
def template_of(bin_dir: Path) -> tuple[Path, Path, Owner | None]:
    """Return a bin directory that the servers' user can access, a template data directory, and that
    user. The directories are kept until this process exits."""
    owner = installation.service_owner()
    kept = folder(owner, KEPT)
    root = kept.__enter__()
    atexit.register(kept.__exit__, None, None, None)
    bin_dir = installation.reachable_bin_dir(bin_dir, owner, root)
    return bin_dir, asyncio.run(make_template(bin_dir, root, owner)), owner


@contextmanager
def servers_of(bin_dir: Path) -> Generator[Servers]:
    """Yield a factory for servers of this installation. Stop and remove them all afterwards."""
    reached, template, owner = template_of(bin_dir)
    with folder(owner) as root:
        made = Servers(reached, root, template, owner)
        try:
            yield made
        finally:
            made.close()

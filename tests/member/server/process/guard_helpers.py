"""Helpers that test_guard.py shares with other tests."""

import contextlib
import os
import pwd
import shutil
import signal
import subprocess
import time
from collections.abc import AsyncIterator, Callable, Iterator
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import psycopg
import pytest

from pgregent.member.server.process.guard_client import (
    Emptied,
    Exited,
    ExitStatus,
    Guard,
    GuardEvent,
    Started,
)
from pgregent.postgres.system.postmaster import kill_data_dir_processes
from tests.rigs.places import make_directory
from tests.rigs.waiting import LIMIT_S, eventually

ENVIRONMENT = {"PATH": "/usr/bin:/bin", "LANG": "C"}


def _user() -> str | None:
    """PostgreSQL refuses root."""
    if os.geteuid() != 0:
        return None
    with contextlib.suppress(KeyError):
        return pwd.getpwnam("postgres").pw_name
    return "nobody"


USER = _user()


@dataclass
class Server:
    bin_dir: Path
    base: Path
    data_dir: Path

    def argv(self, *settings: str) -> list[str]:
        fixed = ["listen_addresses=", f"unix_socket_directories={self.base}/s", "fsync=off"]
        fixed += ["restart_after_crash=off", "max_wal_size=64MB", "shared_buffers=16MB"]
        options = [part for setting in (*fixed, *settings) for part in ("-c", setting)]
        return [str(self.bin_dir / "postgres"), "-D", str(self.data_dir), *options]

    async def start(self, guard: Guard, *settings: str, deadline: float | None = None) -> Started:
        log = self.base / "s" / "postgres.log"
        started = await guard.start(
            self.argv(*settings), env=ENVIRONMENT, cwd=self.data_dir, log_file=log,
            deadline=deadline,
        )  # fmt: skip
        await eventually("the server accepts connections", self.accepts)
        return started

    def accepts(self) -> bool:
        with contextlib.suppress(psycopg.OperationalError), self.connect():
            return True
        return False

    def connect(self) -> psycopg.Connection[Any]:
        return psycopg.connect(
            host=f"{self.base}/s",
            user="boss",
            dbname="postgres",
            autocommit=True,
            connect_timeout=int(LIMIT_S),
        )

    def writer(self) -> psycopg.Connection[Any]:
        """A backend that commits in a loop and does not care about its client."""
        connection = self.connect()
        connection.execute("CREATE TABLE IF NOT EXISTS written (at timestamptz)")
        connection.execute("TRUNCATE written")
        connection.execute(
            "CREATE OR REPLACE PROCEDURE spin() LANGUAGE plpgsql AS $$ BEGIN LOOP "
            "INSERT INTO written VALUES (clock_timestamp()); COMMIT; END LOOP; END $$"
        )
        connection.pgconn.send_query(b"CALL spin()")
        return connection

    def processes(self) -> set[int]:
        """Return the processes in the data directory, without using pgregent's code."""
        found: set[int] = set()
        for entry in Path("/proc").iterdir():
            with contextlib.suppress(OSError):
                if entry.name.isdigit() and os.readlink(entry / "cwd") == str(self.data_dir):
                    found.add(int(entry.name))
        return found

    def programs(self) -> set[bytes]:
        found: set[bytes] = set()
        for pid in self.processes():
            with contextlib.suppress(OSError):
                found.add(Path(f"/proc/{pid}/comm").read_bytes())
        return found

    def pids_titled(self, word: bytes) -> set[int]:
        """Return the processes whose title has this word. Some may exit meanwhile."""
        found: set[int] = set()
        for pid in self.processes():
            with contextlib.suppress(OSError):
                if word in Path(f"/proc/{pid}/cmdline").read_bytes():
                    found.add(pid)
        return found

    def running(self) -> bool:
        return bool(self.processes())


def boottime() -> float:
    return time.clock_gettime(time.CLOCK_BOOTTIME)


def state_of(pid: int) -> str | None:
    try:
        return Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[0]
    except OSError:
        return None


@pytest.fixture(scope="module")
def server(bin_dir: Path) -> Iterator[Server]:
    base = make_directory("guard-")
    try:
        for name in ("data", "s"):
            (base / name).mkdir(0o700)
            if USER is not None:
                shutil.chown(base / name, USER)
        initdb = [str(bin_dir / "initdb"), "-D", str(base / "data"), "-U", "boss", "-A", "trust"]
        account = {} if USER is None else {"user": USER, "group": pwd.getpwnam(USER).pw_gid}
        subprocess.run(
            [*initdb, "--no-sync", "--locale=C"], check=True, capture_output=True, timeout=LIMIT_S,
            cwd=base, env=ENVIRONMENT, extra_groups=[] if account else None, **account,
        )  # fmt: skip
        yield Server(bin_dir, base, base / "data")
    finally:
        shutil.rmtree(base, ignore_errors=True)


@dataclass
class Site:
    """One state directory, and the events that its guards have sent."""

    state_dir: Path
    server: Server
    events: list[GuardEvent] = field(default_factory=list)
    on_exited: Callable[[], object] | None = None

    def on_event(self, event: GuardEvent) -> None:
        self.events.append(event)
        if self.on_exited is not None and isinstance(event, Exited):
            self.on_exited()

    async def guard(self, **options: Any) -> Guard:
        return await Guard.connect_or_spawn(
            self.state_dir, self.server.data_dir, user=USER, on_event=self.on_event, **options
        )

    def ended(self) -> ExitStatus | None:
        return next((event.ended for event in self.events if isinstance(event, Exited)), None)

    def empty(self) -> bool:
        return any(isinstance(event, Emptied) for event in self.events)

    def pid(self) -> int | None:
        with contextlib.suppress(OSError, ValueError):
            return int((self.state_dir / "guard.lock").read_text())
        return None


@pytest.fixture
async def site(server: Server, tmp_path: Path) -> AsyncIterator[Site]:
    found = Site(tmp_path, server)
    yield found
    pid = found.pid()
    with contextlib.suppress(OSError):
        if pid is not None and b"guard.py" in Path(f"/proc/{pid}/cmdline").read_bytes():
            os.kill(pid, signal.SIGKILL)
            await eventually("the guard is gone", lambda: state_of(pid) in (None, "Z"))
    await kill_data_dir_processes(server.data_dir)

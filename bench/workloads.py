"""What a database is doing when a fault comes: nothing, pgbench, or pgbench and a bulk load.

    workload = Workload(IN_USE, scale=50)   # start the servers with `workload.parameters`
    workload.create_tables(bin_dir, dsn)    # once; IN_USE and BULK_LOAD share their tables
    with workload.running(bin_dir, dsn):    # in each round
        ...                                 # inject the fault

The DSN has to lead to the primary: an entry point, or all hosts with `target_session_attrs`.
"""

import math
import subprocess
import threading
from collections.abc import Generator, Sequence
from contextlib import ExitStack, closing, contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Self

import psycopg
from psycopg import pq
from psycopg.conninfo import conninfo_to_dict, make_conninfo

from tests.rigs.cluster.command import clean_environment
from tests.rigs.cluster.plain import own
from tests.rigs.waiting import until

EMPTY, IN_USE, BULK_LOAD = NAMES = ("empty", "in-use", "bulk-load")
DELAYS = {f"delay-{ms}": ms for ms in (2, 30, 80)}
"""An empty database, on hosts with a round trip of so many milliseconds between them."""
ARCHIVING = "archiving"
"""An empty database that archives its WAL."""
SEGMENTS = {f"segments-{mb}": mb for mb in (16, 4)}
"""pgbench and archiving, with WAL segments of so many megabytes."""
ALL = (*NAMES, ARCHIVING, *DELAYS, *SEGMENTS)
SCALE = 50
CLIENTS = 32
RATE = 1000
"""Transactions per second of all clients together."""

_WARM_UP_TRANSACTIONS = {IN_USE: 1000, BULK_LOAD: 200} | dict.fromkeys(SEGMENTS, 3000)
"""With a bulk load, the clients go on warming up while it gets under way."""
_REACHED_RATE = "SELECT count(*) / extract(epoch FROM max(mtime) - min(mtime)) FROM pgbench_history"
_ARCHIVED = "SELECT archived_count FROM pg_stat_archiver"
_ARCHIVING = {
    "archive_mode": "on",
    "archive_command": "dd if=%p of=../archive/%f bs=1M conv=fsync status=none",
}
"""A synced copy beside the data directory, so that it is removed with the cluster."""
_RECONNECT_PAUSE_S = 0.1
_COPY = "accounts_copy"
_COPIED_BYTES_PER_SCALE = 1 << 20
"""The fault comes when about 8 % of the table has been copied."""


def _start_pgbench(bin_dir: Path, dsn: str, arguments: Sequence[str]) -> subprocess.Popen[str]:
    parts: dict[str, Any] = conninfo_to_dict(dsn)
    password = {"PGPASSWORD": parts.pop("password")} if "password" in parts else {}
    return subprocess.Popen(
        [bin_dir / "pgbench", *arguments, make_conninfo(**parts)],
        env=clean_environment(**password),
        stdin=subprocess.DEVNULL,
        stdout=subprocess.DEVNULL,
        stderr=subprocess.PIPE,
        text=True,
    )


class Application:
    """pgbench's TPC-B clients. pgbench exits when they have lost their sessions, so it is started
    again after a pause, as a connection pool would reconnect. Use as a context manager."""

    def __init__(self, bin_dir: Path, dsn: str) -> None:
        self._bin_dir, self._dsn = bin_dir, dsn
        self._stopping = threading.Event()
        self._starting = threading.Lock()
        self._process: subprocess.Popen[str] | None = None
        self._thread = threading.Thread(target=self._run, daemon=True)
        self.last_error = ""

    def __enter__(self) -> Self:
        self._thread.start()
        return self

    def __exit__(self, *_: object) -> None:
        self.stop()
        self._thread.join()

    def stop(self) -> None:
        """End the clients without waiting for them."""
        with self._starting:
            self._stopping.set()
            if self._process:
                self._process.kill()

    def _run(self) -> None:
        arguments = ("-n", "-M", "prepared", "-c", str(CLIENTS), "-R", str(RATE), "-T", "3600")
        while True:
            with self._starting:
                if self._stopping.is_set():
                    return
                self._process = _start_pgbench(self._bin_dir, self._dsn, arguments)
            self.last_error = self._process.communicate()[1][-500:]
            self._stopping.wait(_RECONNECT_PAUSE_S)


@dataclass(slots=True)
class Load:
    """A workload that is under way. `rate`: pgbench's transactions per second so far."""

    rate: float = 0.0
    archived: int = 0
    """The WAL files that were archived while pgbench warmed up."""
    application: Application | None = None
    copier: psycopg.Connection | None = None

    def copy_has_committed(self) -> bool:
        """Return whether the bulk load ran to its end, instead of being interrupted. Ask once."""
        if self.copier is None:
            return False
        session = self.copier.pgconn
        try:
            session.consume_input()
            result = None if session.is_busy() else session.get_result()
        except psycopg.Error:
            return False
        return result is not None and result.status == pq.ExecStatus.COMMAND_OK


@dataclass(frozen=True, slots=True)
class Workload:
    """One of `ALL`, at a scale of pgbench."""

    name: str
    scale: int = SCALE

    @property
    def has_tables(self) -> bool:
        return self.name in (IN_USE, BULK_LOAD, *SEGMENTS)

    @property
    def archives(self) -> bool:
        return self.name in (ARCHIVING, *SEGMENTS)

    @property
    def segment_mb(self) -> int:
        return SEGMENTS.get(self.name, 16)

    @property
    def round_trip_ms(self) -> int:
        return DELAYS.get(self.name, 0)

    @property
    def clusters(self) -> tuple[bool, bool, bool, int]:
        """The same for workloads that can take turns on one cluster."""
        return self.has_tables, self.name in DELAYS, self.archives, self.segment_mb

    @property
    def parameters(self) -> dict[str, str]:
        """The servers' parameters. pg_rewind copies all of pg_wal, so max_wal_size is low."""
        sizes = {"shared_buffers": "1GB", "max_wal_size": "256MB", "min_wal_size": "80MB"}
        return (sizes if self.has_tables else {}) | (_ARCHIVING if self.archives else {})

    def create_tables(self, bin_dir: Path, dsn: str) -> None:
        """Create and fill the tables. Raises RuntimeError if pgbench fails."""
        if not self.has_tables:
            return
        with _start_pgbench(bin_dir, dsn, ("-i", "-q", "-s", str(self.scale))) as process:
            errors = process.communicate()[1]
        if process.returncode:
            raise RuntimeError(f"pgbench could not create its tables: {errors}")
        with connect(dsn) as conn:
            # A crash during CREATE TABLE AS would leave the table's files behind in every round.
            conn.execute(f"CREATE TABLE IF NOT EXISTS {_COPY} (LIKE pgbench_accounts)".encode())

    def clear(self, dsn: str) -> None:
        """Remove the rows that a round has added. `running` does so too, but a checkpoint has less
        to write if this comes first."""
        if self.has_tables:
            with connect(dsn) as conn:
                conn.execute(f"TRUNCATE pgbench_history, {_COPY}".encode())

    @contextmanager
    def running(self, bin_dir: Path, dsn: str) -> Generator[Load]:
        """Yield once the clients have warmed up and the bulk load is under way. The clients come
        back after a failover; the bulk load does not."""
        load = Load()
        with ExitStack() as stack:
            if self.has_tables:
                self.clear(dsn)
                with connect(dsn) as conn:
                    archived = value(conn, _ARCHIVED)
                    load.application = stack.enter_context(Application(bin_dir, dsn))
                    _warm_up(conn, load.application, _WARM_UP_TRANSACTIONS[self.name])
                    if self.name == BULK_LOAD:
                        load.copier = stack.enter_context(closing(connect(dsn)))
                        self._start_copy(load.copier, conn)
                    load.rate = float(value(conn, _REACHED_RATE))
                    load.archived = value(conn, _ARCHIVED) - archived
            yield load

    def _start_copy(self, copier: psycopg.Connection, conn: psycopg.Connection) -> None:
        # A small table is copied several times, or the copy would end before the fault.
        copies = ["TABLE pgbench_accounts"] * math.ceil(SCALE / self.scale)
        copier.pgconn.send_query(f"INSERT INTO {_COPY} {' UNION ALL '.join(copies)}".encode())
        enough = f"SELECT pg_relation_size('{_COPY}') >= {self.scale * _COPIED_BYTES_PER_SCALE}"
        until("the bulk load is under way", lambda: value(conn, enough), timeout=60, every=0.02)


def create_archive(data_dir: Path) -> None:
    """Create the directory to which this server copies its WAL, if its workload archives."""
    archive = data_dir.with_name("archive")
    archive.mkdir()
    own(archive)


def connect(dsn: str) -> psycopg.Connection:
    """Return a session in autocommit mode."""
    return psycopg.connect(dsn, autocommit=True, connect_timeout=10)


def value(conn: psycopg.Connection, query: str) -> Any:
    """Return the first column of the query's first row."""
    row = conn.execute(query.encode()).fetchone()
    assert row
    return row[0]


def _warm_up(conn: psycopg.Connection, application: Application, transactions: int) -> None:
    warm = f"SELECT count(*) >= {transactions} FROM pgbench_history"
    try:
        until("pgbench has warmed up", lambda: value(conn, warm), timeout=60)
    except AssertionError as error:
        raise AssertionError(f"{error}: {application.last_error}") from None

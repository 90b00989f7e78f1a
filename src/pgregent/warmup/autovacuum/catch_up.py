"""Finds the tables whose changes autovacuum has forgotten, and analyzes the most urgent first."""

import asyncio
import logging
import time
from collections.abc import AsyncGenerator, Generator
from contextlib import asynccontextmanager, contextmanager
from itertools import groupby
from typing import LiteralString

import psycopg

from pgregent.core.errors import Bug, Refused, Unavailable
from pgregent.postgres.connections import sql
from pgregent.postgres.queries.guest import GaveWay, Guest, Obstacle
from pgregent.postgres.server_config import ServerConfig
from pgregent.utilities.postgresql_versions import Since
from pgregent.warmup.autovacuum.decisions import Backlog, Table, Task, session_settings, urgency
from pgregent.warmup.autovacuum.tables import TIMEOUT_S, read_pages, read_settings, read_tables
from pgregent.warmup.pace import Pace

log = logging.getLogger("pgregent")

_ROWS_AT_ONCE = 200
_LONGEST_REST_S = 1.0
_LASTING = (Obstacle.GONE, Obstacle.LIMITED, Obstacle.UNREADABLE_NAME)
_SETTINGS = {
    "synchronous_commit": "local",
    "zero_damaged_pages": "off",
    "lock_timeout": "50ms",  # A wait as long as deadlock_timeout would cancel autovacuum.
}
_AFTER_LOGIN: LiteralString = """
SELECT set_config('session_replication_role', 'origin', false),
       set_config('client_encoding', 'SQL_ASCII', false)
"""
"""The owner's index expressions must not bypass triggers, and names pass in any encoding."""
_DATABASES: LiteralString = "SELECT oid::int8, datname FROM pg_database WHERE datallowconn"
_HAS_CHECKPOINT: LiteralString = """
SELECT left(redo_wal_file, 8) = left(pg_walfile_name(pg_current_wal_lsn()), 8)
FROM pg_control_checkpoint()
"""


class CatchUp:
    """The work after statistics were lost at the Unix time `lost_at`. PostgreSQL itself remembers
    which tables were analyzed since then, so an agent that restarts repeats nothing."""

    def __init__(self, lost_at: float) -> None:
        self._lost_at = lost_at
        self._backlog: Backlog | None = None

    async def advance(self, config: ServerConfig, pace: Pace) -> bool:
        """Do what is possible now, and return whether that was all. Blocks its event loop. Raises
        Refused, Unavailable, Interrupted."""

        def must_leave() -> bool:
            pace.active_at = time.monotonic()  # A long ANALYZE does not hang.
            return pace.ended.is_set()

        async with config.local_session() as watcher:
            rows = await sql.fetch(watcher, _DATABASES, timeout=TIMEOUT_S)
            names = {row["oid"]: row["datname"] for row in rows}
            backlog = self._backlog = self._backlog or Backlog(names)
            if await sql.value(watcher, _HAS_CHECKPOINT, timeout=TIMEOUT_S):
                backlog.note_checkpoint()
            guest = Guest(
                config=config,
                watcher=watcher,
                settings=_SETTINGS,
                timeout=TIMEOUT_S,
                must_leave=must_leave,
            )
            await _Round(guest, pace, backlog, names, self._lost_at).run()
        return backlog.is_done


class _Round:
    """One pass over the backlog. What gives way or fails is left to the next one."""

    def __init__(
        self, guest: Guest, pace: Pace, backlog: Backlog, names: dict[int, str], lost_at: float
    ) -> None:
        self._guest = guest
        self._pace = pace
        self._backlog = backlog
        self._names = names
        self._lost_at = lost_at
        self._avoided: set[int] = set()
        """The databases in which this round has given way or failed, and analyzes no more."""
        self._failure = ""

    async def run(self) -> None:
        """Find and analyze the tables that need it. Raises Refused, Interrupted."""
        for database in sorted(self._backlog.unsearched):
            with self._noting_trouble(database):
                await self._search(database)
        for database, tasks in groupby(self._backlog.tasks, lambda task: task.database):
            if database not in self._avoided:
                with self._noting_trouble(database):
                    await self._analyze_all(database, [*tasks])
        if self._failure:
            raise Refused(self._failure)

    @contextmanager
    def _noting_trouble(self, database: int) -> Generator[None]:
        self._pace.rest(longest=_LONGEST_REST_S)
        try:
            yield
        except GaveWay as gave_way:
            self._avoided.add(database)
            if gave_way.obstacle in _LASTING:
                self._backlog.leave_out(database)
                if gave_way.obstacle is not Obstacle.GONE:
                    log.info("not analyzing in %s: %s", self._describe(database), gave_way)
        except (Refused, Unavailable, Bug, OSError) as error:
            self._avoided.add(database)
            self._failure = f"{self._describe(database)}: {error}"

    def _describe(self, database: int) -> str:
        return f"database {self._names.get(database, database)!r}"

    @asynccontextmanager
    async def _session(self, database: int) -> AsyncGenerator[sql.Connection]:
        async with self._guest.visit(database) as conn:
            conn.prepare_threshold = None  # The owner's code could deallocate a prepared statement.
            await sql.fetch(conn, _AFTER_LOGIN, timeout=TIMEOUT_S)
            yield conn

    async def _search(self, database: int) -> None:
        due: dict[int, float] = {}
        async with self._session(database) as conn:
            settings = await read_settings(conn)
            last = 0
            while tables := await read_tables(
                conn, settings, self._lost_at, after=last, most=_ROWS_AT_ONCE
            ):
                due |= {table.oid: one for table in tables if (one := self._urgency(table))}
                last = tables[-1].oid
                await self._rest()
        self._backlog.note_search(database, due)

    async def _analyze_all(self, database: int, tasks: list[Task]) -> None:
        current = tasks[0]
        try:
            async with self._session(database) as conn:
                for current in tasks:
                    await self._rest()
                    await self._analyze(conn, current)
        except GaveWay as gave_way:
            if gave_way.obstacle is Obstacle.BLOCKING:
                self._backlog.postpone(current)
            raise

    async def _analyze(self, conn: sql.Connection, task: Task) -> None:
        """Analyze the task's table, unless autovacuum or its owner has made that needless."""
        settings = await read_settings(conn)
        for table in await read_tables(conn, settings, self._lost_at, after=task.table - 1, most=1):
            if table.oid != task.table or not self._urgency(table):
                continue
            what = f"{table.name.decode(errors='replace')!r} in {self._describe(task.database)}"
            try:
                await _run_analyze(conn, table)
            except psycopg.errors.LockNotAvailable, psycopg.errors.QueryCanceled:
                return
            except psycopg.Error as error:
                if conn.closed:
                    raise Unavailable("postgres", "the session has ended") from None
                # The message may quote the table's data.
                self._failure = (
                    f"ANALYZE of {what} failed with SQLSTATE {error.sqlstate}; see PostgreSQL's log"
                )
                return
            log.info("analyzed %s", what)
        self._backlog.finish(task)

    def _urgency(self, table: Table) -> float:
        data_dir = self._guest.config.data_dir
        return urgency(table, read_pages(data_dir, table.path, int(table.option("block_size"))))

    async def _rest(self) -> None:
        """Pause in a thread, so that the watcher of the session keeps running."""
        await asyncio.to_thread(self._pace.rest, longest=_LONGEST_REST_S)


async def _run_analyze(conn: sql.Connection, table: Table) -> None:
    """Analyze a table. PostgreSQL runs its code as its owner, as it does for autovacuum. Raises
    psycopg.Error, Refused, Unavailable."""
    settings = session_settings(table)
    query = t"""
        SELECT set_config(n, v, false)
        FROM unnest({[*settings]}::text[], {[*settings.values()]}::text[]) s(n, v)
    """
    await sql.fetch(conn, query, timeout=TIMEOUT_S)
    only = b"ONLY " if sql.major_of(conn) >= Since.ANALYZE_ONLY else b""
    await conn.execute(b"ANALYZE " + only + table.name)

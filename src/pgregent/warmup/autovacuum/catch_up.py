"""Finds the tables whose changes autovacuum has forgotten, and processes the most urgent first."""

import asyncio
import heapq
import math
import time
from contextlib import suppress
from dataclasses import dataclass, field
from itertools import groupby
from typing import LiteralString

import psycopg

from pgregent.adapters.postgres import sql
from pgregent.adapters.postgres.server_config import ServerConfig
from pgregent.core.errors import Bug, Refused, Unavailable
from pgregent.warmup.autovacuum.decisions import Command, Table, due_commands
from pgregent.warmup.autovacuum.sessions import GaveWay, run_command, yielding_session
from pgregent.warmup.autovacuum.tables import TIMEOUT_S, read_pages, read_settings, read_tables
from pgregent.warmup.pace import Pace

MOST_TASKS = 10_000
_ROWS_AT_ONCE = 200
_VACUUMS_S = 300.0
"""After this, an ANALYZE that had to wait gets its turn before the next VACUUM."""
_LONGEST_REST_S = 1.0
"""DROP DATABASE waits for 5 s for the sessions to end."""
_DATABASES: LiteralString = """
SELECT datname FROM pg_database WHERE datallowconn AND datconnlimit <> -2
"""
_HAS_CHECKPOINT: LiteralString = """
SELECT left(redo_wal_file, 8) = left(pg_walfile_name(pg_current_wal_lsn()), 8)
FROM pg_control_checkpoint()
"""


@dataclass(frozen=True, slots=True, kw_only=True, order=True)
class Task:
    command: Command
    urgency: float
    database: str
    oid: int


@dataclass(slots=True, kw_only=True)
class CatchUp:
    """The work after statistics were lost at the Unix time `lost_at`. PostgreSQL itself remembers
    which tables were processed since then, so an agent that restarts repeats nothing."""

    lost_at: float
    tasks: set[Task] = field(default_factory=set[Task])
    _tried_at: dict[Task, float] = field(default_factory=dict[Task, float])
    _has_searched: bool = False
    _is_search_final: bool = False
    _failure: str = ""

    async def advance(self, config: ServerConfig, pace: Pace) -> bool:
        """Do what is possible now, and return whether that was all. Blocks its event loop. Raises
        Refused, Unavailable, Interrupted."""
        self._failure = ""
        async with config.local_session() as conn:
            rows = await sql.fetch(conn, _DATABASES, timeout=TIMEOUT_S)
            has_checkpoint = await sql.value(conn, _HAS_CHECKPOINT, timeout=TIMEOUT_S)
        databases = {row["datname"] for row in rows}
        # Until the first checkpoint, the files of the visibility maps lack the last changes.
        if not self._has_searched or (has_checkpoint and not self._is_search_final):
            self._is_search_final = await self._search(config, databases, pace) and has_checkpoint
            self._has_searched = True
        if any(task.database not in databases for task in self.tasks):  # It may have a new name.
            self.tasks = {task for task in self.tasks if task.database in databases}
            self._is_search_final = False
        await self._process_all(config, Command.ANALYZE, pace, math.inf)
        if has_checkpoint:
            await self._process_all(config, Command.VACUUM, pace, time.monotonic() + _VACUUMS_S)
        if self._failure:
            raise Refused(self._failure)
        return self._is_search_final and not self.tasks

    async def _search(self, config: ServerConfig, databases: set[str], pace: Pace) -> bool:
        """Find the most urgent tasks, and return whether there are no others."""
        found: list[Task] = []
        unsearched = set(databases)
        for database in sorted(databases):
            pace.rest()
            try:
                with suppress(GaveWay):
                    await self._search_database(config, database, found, pace)
                    unsearched.remove(database)
            except (Refused, Unavailable, Bug, OSError) as error:
                self._failure = f"database {database!r}: {error}"
        self.tasks = set(found)
        self._tried_at = {task: at for task, at in self._tried_at.items() if task in self.tasks}
        return len(found) < MOST_TASKS and not unsearched

    async def _search_database(
        self, config: ServerConfig, database: str, found: list[Task], pace: Pace
    ) -> None:
        async with yielding_session(config, database, pace) as conn:
            settings = await read_settings(conn)
            oid = 0
            while tables := await read_tables(
                conn, settings, self.lost_at, after=oid, most=_ROWS_AT_ONCE
            ):
                for table in tables:
                    oid = table.oid
                    for command, urgency in _due_commands(config, table).items():
                        task = Task(command=command, urgency=urgency, database=database, oid=oid)
                        add = heapq.heappush if len(found) < MOST_TASKS else heapq.heappushpop
                        add(found, task)
                await _rest(pace)

    async def _process_all(
        self, config: ServerConfig, command: Command, pace: Pace, until: float
    ) -> None:
        """A task that has given way comes last the next time, so that it holds up no other."""
        tasks = sorted(
            (task for task in self.tasks if task.command is command),
            key=lambda task: (self._tried_at.get(task, 0.0), -task.urgency, task.database),
        )
        for database, some in groupby(tasks, lambda task: task.database):
            waiting = [*some][::-1]
            try:
                while waiting and time.monotonic() < until:
                    await self._process(config, waiting, pace, until)
            except (Refused, Unavailable, Bug, OSError) as error:
                self._failure = f"database {database!r}: {error}"

    async def _process(
        self, config: ServerConfig, waiting: list[Task], pace: Pace, until: float
    ) -> None:
        """Take tasks of one database from the end of `waiting`, until one has to give way."""
        pace.rest()
        try:
            async with yielding_session(config, waiting[-1].database, pace) as conn:
                while waiting and time.monotonic() < until:
                    self._tried_at[waiting[-1]] = time.monotonic()
                    await self._run(config, conn, waiting[-1])
                    waiting.pop()
                    await _rest(pace)
        except GaveWay:
            waiting.pop()
            pace.ended.wait(_LONGEST_REST_S)

    async def _run(self, config: ServerConfig, conn: sql.Connection, task: Task) -> None:
        """Autovacuum or the table's owner may have made the task needless meanwhile."""
        settings = await read_settings(conn)
        for table in await read_tables(conn, settings, self.lost_at, after=task.oid - 1, most=1):
            if table.oid != task.oid or task.command not in _due_commands(config, table):
                continue
            try:
                await run_command(conn, task.command, table)
            except (psycopg.errors.LockNotAvailable, psycopg.errors.QueryCanceled):
                return
            except psycopg.Error as error:
                if conn.closed:
                    raise Unavailable("postgres", "the session has ended") from None
                # The message may quote the table's data.
                self._failure = (
                    f"{task.command.name} of {table.name.decode(errors='replace')!r} in database "
                    f"{task.database!r} failed with SQLSTATE {error.sqlstate}; see PostgreSQL's log"
                )
                return
        self.tasks.remove(task)


async def _rest(pace: Pace) -> None:
    """The watcher of the session keeps running meanwhile."""
    await asyncio.to_thread(pace.rest, longest=_LONGEST_REST_S)


def _due_commands(config: ServerConfig, table: Table) -> dict[Command, float]:
    pages = read_pages(config.data_dir, table.path, int(table.option("block_size")))
    return due_commands(table, pages)

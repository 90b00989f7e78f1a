"""Runs commands with autovacuum's rights and manners."""

import asyncio
from collections.abc import AsyncGenerator
from contextlib import asynccontextmanager, suppress
from typing import LiteralString

from pgregent.adapters.postgres import sql
from pgregent.adapters.postgres.server_config import ServerConfig
from pgregent.core.errors import Refused, Unavailable
from pgregent.utilities.postgresql_versions import Since
from pgregent.warmup.autovacuum.decisions import Command, Table, session_settings
from pgregent.warmup.autovacuum.tables import TIMEOUT_S
from pgregent.warmup.pace import Pace

_WATCH_EVERY_S = 0.5
_ANSWER_S = 5.0
_SETTINGS = {
    "session_replication_role": "replica",  # No login trigger runs.
    "synchronous_commit": "local",
    "zero_damaged_pages": "off",
    "lock_timeout": "50ms",  # A wait as long as deadlock_timeout would cancel autovacuum.
}
_AFTER_LOGIN: LiteralString = """
SELECT pg_backend_pid(), set_config('session_replication_role', 'origin', false),
       set_config('client_encoding', 'SQL_ASCII', false)
"""
"""The owner's index expressions must not bypass triggers, and names pass in any encoding."""
_SET: LiteralString = "SELECT set_config(n, v, false) FROM unnest(%s::text[], %s::text[]) s(n, v)"
# Commands that drop, rename or copy a database lock it, and then wait for its sessions to end.
# CREATE INDEX CONCURRENTLY waits for the virtual transaction of an ANALYZE of any table.
_IS_IN_THE_WAY: LiteralString = """
SELECT EXISTS (
    SELECT FROM pg_locks WHERE CASE
        WHEN classid = 'pg_database'::regclass AND locktype = 'object'
        THEN mode IN ('ShareLock', 'AccessExclusiveLock')
             AND objid = (SELECT oid FROM pg_database WHERE datname = %s)
        WHEN NOT granted AND locktype IN ('relation', 'virtualxid')
        THEN %s = ANY (pg_blocking_pids(pid)) END)
    OR (SELECT sum(pg_stat_get_db_numbackends(oid)) FROM pg_database)
       >= current_setting('max_connections')::int
          - current_setting('superuser_reserved_connections')::int
          - coalesce(current_setting('reserved_connections', true)::int, 0)
"""
_CANCEL: LiteralString = """
SELECT pg_cancel_backend(pid) FROM pg_stat_get_activity(%s)
WHERE pg_get_userbyid(usesysid) = current_user
"""


class GaveWay(Exception):
    """Another session needed a lock, the database, or a free connection."""


@asynccontextmanager
async def yielding_session(
    config: ServerConfig, database: str, pace: Pace
) -> AsyncGenerator[sql.Connection]:
    """Yield a session that a second one ends as soon as it is in somebody's way. Raises GaveWay,
    Refused, Unavailable."""
    # The watcher stays out of the database: it would hold up DDL while the other login waits.
    login = (config.local, config.superuser)
    async with (
        config.local_session() as watcher,
        sql.session(*login, timeout=TIMEOUT_S, dbname=database, settings=_SETTINGS) as conn,
    ):
        conn.prepare_threshold = None  # The owner's code could deallocate a prepared statement.
        pid = await sql.value(conn, _AFTER_LOGIN, timeout=TIMEOUT_S)
        has_given_way = False

        async def watch() -> None:
            nonlocal has_given_way
            with suppress(Refused, Unavailable):
                try:
                    while not pace.ended.is_set():
                        if await sql.value(
                            watcher, _IS_IN_THE_WAY, database, pid, timeout=_ANSWER_S
                        ):
                            break
                        await asyncio.sleep(_WATCH_EVERY_S)
                finally:
                    has_given_way = True
                    sql.hang_up(conn)  # The server notices that within a second.
                await sql.value(watcher, _CANCEL, pid)

        watching = asyncio.create_task(watch())
        try:
            yield conn
        except Unavailable:
            if has_given_way:
                await watching
                raise GaveWay from None
            raise
        finally:
            watching.cancel()
            await asyncio.wait({watching})


async def run_command(conn: sql.Connection, command: Command, table: Table) -> None:
    """PostgreSQL runs the table's code as its owner, as it does for autovacuum. Raises
    psycopg.Error, Refused, Unavailable."""
    settings = session_settings(table)
    await sql.fetch(conn, _SET, ([*settings], [*settings.values()]), timeout=TIMEOUT_S)
    major = sql.major_of(conn)
    words = "ANALYZE"
    if command is Command.VACUUM:
        # Truncation takes a lock that cancels queries on the standbys.
        quick = ", SKIP_DATABASE_STATS" if major >= Since.SKIP_DATABASE_STATS else ""
        words = f"VACUUM (TRUNCATE false, PROCESS_TOAST false, PARALLEL 0{quick})"
    only = " ONLY " if major >= Since.ANALYZE_ONLY else " "
    await conn.execute((words + only).encode() + table.name)

"""The barrier: a commit that proves which synchronous_standby_names are in force."""

import asyncio

import psycopg
from psycopg import errors
from psycopg.rows import DictRow

from pgregent.common.utilities.wal_names import parse_lsn
from pgregent.core.errors import Unavailable
from pgregent.postgres.connections import sql

BARRIER_NAME = "pgregent barrier"


async def commit_barrier(
    server: sql.Server, credentials: sql.Credentials, *, names: str, timeout: float
) -> int:
    """Commit a message under synchronous_standby_names = `names`; return its LSN once confirmed.

    A new connection has the configuration that the postmaster read last. Earlier barriers that
    still wait are terminated first. Raises Unavailable if other names are in force (nothing is
    written), or if the outcome is unknown: timeout, lost connection, or cancelled wait.
    """
    loop = asyncio.get_running_loop()
    deadline = loop.time() + timeout
    warnings: list[str] = []

    def notice(diagnostic: errors.Diagnostic) -> None:
        if sql.is_cancelled_wait(diagnostic.source_function):
            warnings.append(diagnostic.message_primary or "")

    async def work(conn: sql.Connection) -> DictRow:
        await conn.execute(_END_EARLIER_BARRIERS)
        query = t"""
            SELECT CASE WHEN current_setting('synchronous_standby_names') = {names}
                        THEN pg_logical_emit_message(true, {sql.PREFIX}, 'barrier') END AS lsn,
                   current_setting('synchronous_standby_names') AS names
        """
        cursor = await conn.execute(query)
        return (await cursor.fetchall())[0]

    async with sql.session(
        server, credentials, timeout=timeout, application_name=BARRIER_NAME, superuser=True
    ) as conn:
        conn.add_notice_handler(notice)
        try:
            row = await sql.with_timeout(work(conn), deadline - loop.time(), conn)
        except TimeoutError:
            # The message stays in the WAL, and standbys may still confirm it.
            raise Unavailable("postgres", "no standby has acknowledged the barrier") from None
        except psycopg.Error as error:
            raise Unavailable(
                "postgres", f"could not commit the barrier: {sql.error_text(error)}"
            ) from None
    if warnings:
        raise Unavailable("postgres", f"barrier not acknowledged: {warnings[0]}")
    if row["lsn"] is None:
        raise Unavailable("postgres", f"synchronous_standby_names is still {row['names']!r}")
    return parse_lsn(row["lsn"])


# Barriers that still wait for standbys would pile up until all connections are in use. Their
# sessions have committed nothing but pgregent's message, so they may be ended.
_END_EARLIER_BARRIERS = t"""
SELECT pg_terminate_backend(pid) FROM pg_stat_activity
WHERE application_name = {BARRIER_NAME} AND usename = current_user AND pid <> pg_backend_pid()
"""

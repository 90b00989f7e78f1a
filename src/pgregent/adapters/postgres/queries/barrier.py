"""The barrier: a commit that proves which synchronous_standby_names are in force."""

import asyncio
from dataclasses import dataclass
from typing import LiteralString

import psycopg
from psycopg import errors
from psycopg.rows import DictRow

from pgregent.adapters.postgres.sql import (
    PREFIX,
    Connection,
    Credentials,
    Server,
    close,
    connect,
    error_text,
    with_timeout,
)
from pgregent.adapters.postgres.wal.segments import parse_lsn
from pgregent.core.errors import Unavailable

BARRIER_NAME = "pgregent barrier"


@dataclass(frozen=True, slots=True)
class BarrierDone:
    """Committed and acknowledged: the synchronous standbys flushed all WAL up to `lsn`."""

    lsn: int


@dataclass(frozen=True, slots=True)
class BarrierOtherRule:
    """Nothing was written: a new session still works under other synchronous_standby_names."""

    names: str


@dataclass(frozen=True, slots=True)
class BarrierWaiting:
    """Not acknowledged in time. The message stays in the WAL, and standbys may still confirm it."""


BarrierResult = BarrierDone | BarrierOtherRule | BarrierWaiting


async def barrier(
    server: Server, credentials: Credentials, *, names: str, timeout: float
) -> BarrierResult:
    """Commit a message under `synchronous_standby_names` = `names`, and wait for the standbys.

    This uses a new connection, whose session has the configuration that the postmaster read last.
    It first ends the sessions of earlier calls that still wait. Raises Unavailable("postgres") when
    the outcome is unknown: connection lost, or the wait for the standbys was cut short (a WARNING).
    """
    loop = asyncio.get_running_loop()
    deadline = loop.time() + timeout
    conn = await connect(
        server,
        credentials,
        timeout=timeout,
        application_name=BARRIER_NAME,
        superuser=True,
    )
    warnings: list[str] = []

    def notice(diagnostic: errors.Diagnostic) -> None:
        if diagnostic.severity_nonlocalized == "WARNING":
            warnings.append(diagnostic.message_primary or "")

    conn.add_notice_handler(notice)
    try:
        return await _barrier(conn, names, warnings, deadline - loop.time())
    finally:
        await close(conn)


async def _barrier(
    conn: Connection, names: str, warnings: list[str], timeout: float
) -> BarrierResult:
    async def work() -> DictRow:
        await conn.execute(_END_EARLIER_BARRIERS, (BARRIER_NAME,))
        warnings.clear()
        cursor = await conn.execute(_BARRIER, (names, PREFIX))
        return (await cursor.fetchall())[0]

    try:
        row = await with_timeout(work(), timeout, conn)
    except TimeoutError:
        return BarrierWaiting()
    except psycopg.Error as error:
        raise Unavailable("postgres", f"barrier: {error_text(error)}") from None
    if warnings:
        raise Unavailable("postgres", f"barrier not acknowledged: {warnings[0]}")
    if row["lsn"] is None:
        return BarrierOtherRule(row["names"])
    return BarrierDone(parse_lsn(row["lsn"]))


# Barriers that still wait for standbys would pile up until all connections are in use. Their
# sessions have committed nothing but pgregent's message, so they may be ended.
_END_EARLIER_BARRIERS: LiteralString = """
SELECT pg_terminate_backend(pid) FROM pg_stat_activity
WHERE application_name = %s AND usename = current_user AND pid <> pg_backend_pid()
"""
_BARRIER: LiteralString = """
SELECT CASE WHEN current_setting('synchronous_standby_names') = %s
            THEN pg_logical_emit_message(true, %s, 'barrier') END AS lsn,
       current_setting('synchronous_standby_names') AS names
"""

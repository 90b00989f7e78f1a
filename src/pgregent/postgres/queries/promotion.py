"""Promotes a standby, and runs the checkpoint that pg_rewind needs afterwards."""

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass
from typing import LiteralString

from pgregent.core.errors import Refused
from pgregent.postgres.connections.sql import APPLICATION_NAME, Connection, fetch, value
from pgregent.postgres.queries.slots import create_slot


async def terminate_sessions_blocking_replay(conn: Connection) -> int:
    """Terminate a standby's non-idle client sessions, and return their number. Raises Unavailable,
    or Refused on a primary, where waiting commits would become visible."""
    rows = await fetch(
        conn,
        t"""
        SELECT pg_is_in_recovery() AS standby, count(*) FILTER (
                   WHERE pg_is_in_recovery() AND pg_terminate_backend(pid)) AS ended
        FROM pg_stat_get_activity(NULL)
        WHERE backend_type = 'client backend' AND pid <> pg_backend_pid()
          AND state IS DISTINCT FROM 'idle'
          AND NOT (application_name = {APPLICATION_NAME}
                   AND usesysid = (SELECT usesysid FROM pg_stat_get_activity(pg_backend_pid())))
        """,
    )
    if not rows[0]["standby"]:
        raise Refused("cannot terminate sessions: this server is a primary", "not_standby")
    return int(rows[0]["ended"])


@dataclass(frozen=True, slots=True, kw_only=True)
class Activity:
    """A row of pg_stat_activity. `since` tells the process's statements apart."""

    pid: int
    kind: str
    state: str | None
    event_type: str | None
    event: str | None
    since: str

    @property
    def is_session(self) -> bool:
        return self.kind in ("client backend", "walsender", "parallel worker")


async def activities(conn: Connection, *, timeout: float) -> list[Activity]:
    """Return what the server's other processes are doing. Raises Unavailable."""
    query: LiteralString = """
        SELECT pid, backend_type AS kind, state, wait_event_type AS event_type, wait_event AS event,
               coalesce(query_start, backend_start)::text AS since
        FROM pg_stat_get_activity(NULL) WHERE pid <> pg_backend_pid()
    """
    return [Activity(**row) for row in await fetch(conn, query, timeout=timeout)]


async def terminate_on_standby(
    conn: Connection, pids: Sequence[int], *, timeout: float
) -> list[int]:
    """Terminate these sessions, unless recovery has ended. Return the pids of those that got the
    signal. Raises Unavailable."""
    query = t"""
        SELECT pid, CASE WHEN pg_is_in_recovery() THEN pg_terminate_backend(pid) END AS ended
        FROM pg_stat_get_activity(NULL)
        WHERE pid::text = ANY (string_to_array({" ".join(map(str, pids))}, ' '))
    """
    rows = await fetch(conn, query, timeout=timeout)
    return [row["pid"] for row in rows if row["ended"]]


async def has_promotion_settings(conn: Connection, names: str) -> bool:
    """True if the server has these synchronous_standby_names, no source of WAL, and no delay of
    replay. Raises Unavailable."""
    query = t"""
        SELECT current_setting('synchronous_standby_names') = {names}
           AND current_setting('primary_conninfo') = '' AND current_setting('restore_command') = ''
           AND current_setting('recovery_min_apply_delay') = '0'
    """
    return await value(conn, query)


async def promote(
    conn: Connection,
    *,
    timeout: float,
    slots: Sequence[str] = (),
    while_waiting: Callable[[], Awaitable[None]] | None = None,
) -> int:
    """Request promotion, try to create the physical `slots` meanwhile, wait for up to `timeout`
    seconds, and return the new timeline. Raises Refused on a primary. After TimeoutError or
    Unavailable, the promotion may still complete; it cannot be cancelled."""
    loop = asyncio.get_running_loop()
    deadline = loop.time() + timeout
    await fetch(conn, "SELECT pg_promote(wait => false)", timeout=timeout)
    with suppress(Refused):
        for name in slots:
            await create_slot(conn, name, timeout=timeout)
    while (left := deadline - loop.time()) > 0:
        if timeline := await value(conn, _AWAIT_TIMELINE, timeout=left):
            return timeline
        if while_waiting is not None:
            await while_waiting()
    raise TimeoutError


_TIMELINE = t"""
SELECT CASE WHEN NOT pg_is_in_recovery()
            THEN ('x' || left(pg_walfile_name(pg_current_wal_insert_lsn()), 8))::bit(32)::int
       END AS timeline
"""
# Polling in the server takes far less CPU time from the promotion than a query for each poll.
_AWAIT_TIMELINE = t"""
{_TIMELINE:q} FROM generate_series(1, 50)
WHERE CASE WHEN pg_is_in_recovery() THEN pg_sleep(0.002) IS NULL ELSE true END LIMIT 1
"""


async def new_timeline(conn: Connection, *, timeout: float = 1.0) -> int | None:
    """Return the timeline that the server writes; None during recovery. Raises Unavailable."""
    return await value(conn, _TIMELINE, timeout=timeout)


async def checkpoint(conn: Connection, *, timeout: float) -> None:
    """Run CHECKPOINT. Raises Unavailable after `timeout` seconds."""
    await fetch(conn, "CHECKPOINT", timeout=timeout)

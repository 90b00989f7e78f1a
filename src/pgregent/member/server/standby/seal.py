"""Proves that a standby whose primary_conninfo was cleared will receive no more WAL.

The absence of a walreceiver is no proof. The startup process may not have read the new
configuration yet, or may have requested a walreceiver that the postmaster has yet to start. Either
can be frozen for any time, and if no password is required, nothing else stops that walreceiver.
"""

import asyncio
import contextlib
import os
import signal
from typing import LiteralString

from pgregent.core.errors import Unavailable
from pgregent.postgres.connections import sql
from pgregent.postgres.connections.probe import read_first_message
from pgregent.postgres.instance import Instance
from pgregent.postgres.queries import status as status_queries

TIMEOUT = 10.0
SEAL_POLL = 0.002

_IDLE = "RecoveryRetrieveRetryInterval"
"""Before this wait, recovery has withdrawn its request for a walreceiver. After it, recovery
handles its signals."""
_REPLAY_WAIT_EVENTS = (
    "RecoveryConflict",
    "RecoveryPause",
    "RecoveryApplyDelay",
    "DataFile",
    "Buffer",
)
"""Prefixes of the wait events that occur while a record is replayed, other than locks."""
_POSITIONS = 3
"""Distinct replay positions that prove that a signal was handled. Recovery handles signals before
it applies a record, but the first record may have been started before the signal."""
_STARTUP: LiteralString = """
SELECT pid, wait_event_type, coalesce(wait_event, '') AS wait_event,
       pg_last_wal_replay_lsn()::text AS replayed, current_setting('primary_conninfo') AS conninfo
FROM pg_stat_get_activity(NULL) WHERE backend_type = 'startup'
"""
_WALRECEIVER: LiteralString = """
SELECT pid FROM pg_stat_get_activity(NULL) WHERE backend_type = 'walreceiver'
"""


async def wait_until_sealed(conn: sql.Connection, instance: Instance) -> None:
    """Wait until nothing writes WAL any more. Call this after the reload. Raises Unavailable."""
    try:
        async with asyncio.timeout(TIMEOUT):
            await _until_no_request_follows(conn, instance)
            while not await status_queries.is_walreceiver_gone(conn):
                # Recovery stops it only after replaying all WAL, which a delay or query can block.
                for row in await sql.fetch(conn, _WALRECEIVER):
                    _send_signal(row["pid"], signal.SIGTERM)
                await asyncio.sleep(SEAL_POLL)
    except OSError:
        raise Unavailable("postgres", f"walreceiver did not stop within {TIMEOUT:.0f} s") from None


async def _until_no_request_follows(conn: sql.Connection, instance: Instance) -> None:
    """Wait until a walreceiver with the old primary_conninfo either runs, or never will."""
    replayed: set[str] = set()
    while rows := await sql.fetch(conn, _STARTUP):
        startup = rows[0]
        waits = str(startup["wait_event"])
        if startup["conninfo"]:
            pass  # The reload has not arrived, or PostgreSQL rejects the files.
        elif not replayed:
            # The postmaster may be stopped before it has passed the signal on to all children.
            _send_signal(startup["pid"], signal.SIGHUP)
            rows = await sql.fetch(conn, _STARTUP)
            replayed.add(rows[0]["replayed"] if rows else "")
            continue
        elif waits == _IDLE:
            return
        elif (
            len(replayed := replayed | {startup["replayed"]}) >= _POSITIONS
            or startup["wait_event_type"] == "Lock"
            or waits.startswith(_REPLAY_WAIT_EVENTS)
        ):
            # Recovery handles signals before it requests another walreceiver. A postmaster that
            # answers has served any earlier request.
            await read_first_message(instance.local, instance.superuser.user, timeout=TIMEOUT)
            return
        await asyncio.sleep(SEAL_POLL)


def _send_signal(pid: int, number: signal.Signals) -> None:
    with contextlib.suppress(ProcessLookupError):
        os.kill(pid, number)

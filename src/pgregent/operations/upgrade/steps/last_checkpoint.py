"""Brings a standby's files to the old primary's shutdown checkpoint."""

import asyncio
import time

from pgregent.common.utilities.wal_names import format_lsn
from pgregent.core.errors import Refused
from pgregent.core.types.register import Upgrade
from pgregent.member.server.monitor.observer import Observer
from pgregent.member.server.promotion import promotion
from pgregent.operations.upgrade.steps import facts
from pgregent.postgres.connections import sql
from pgregent.postgres.instance import Instance
from pgregent.postgres.queries import status as status_queries
from pgregent.postgres.wal.control_file import ControlData

REPLAY_IDLE_S = 2.0
"""Seconds without replay after which a standby gives up, unless replay is merely slow."""
_END_BLOCKERS = (
    t"SELECT pg_terminate_backend(pid) FROM pg_stat_activity"
    t" WHERE backend_type = 'client backend' AND application_name <> {sql.APPLICATION_NAME}"
    t" AND state <> 'idle'"
    t" AND EXISTS (SELECT FROM pg_stat_activity WHERE backend_type = 'startup'"
    t"  AND (wait_event LIKE 'RecoveryConflict%' OR wait_event = 'BufferCleanup'"
    t"       OR wait_event_type IN ('Lock', 'BufferPin')))"
)
"""Ends a standby's transactions while replay waits for one. The upgrade would end them anyway."""


async def flush(instance: Instance, upgrade: Upgrade, observer: Observer) -> ControlData:
    """Wait until this standby has replayed the primary's shutdown checkpoint, and has written
    all pages. From then on, its files have the same rows as the primary's."""
    async with instance.local_session() as conn:
        await wait_for_replay(conn, upgrade.checkpoint_lsn)
        await promotion.checkpoint(conn, observer.postmaster)
    control = await asyncio.to_thread(instance.control_data)
    is_ours = str(control.system_identifier) == upgrade.old_system_id
    if not is_ours or control.timeline != upgrade.from_term:
        raise Refused(f"this standby is not on the primary's timeline {upgrade.from_term}")
    if control.redo_lsn < upgrade.checkpoint_lsn:
        raise Refused("this standby has made no restartpoint at the primary's last checkpoint")
    return control


async def wait_for_replay(conn: sql.Connection, record_lsn: int) -> None:
    """Wait until replay has passed this record. Raises Refused if it never will. The primary limits
    the wait otherwise."""
    replayed = -1
    until = 0.0
    while (lsn := (await status_queries.observe(conn)).replay_lsn) <= record_lsn:
        ended = await facts.rows(conn, _END_BLOCKERS)
        # Has a row if the standby has received this position, and is not told to hold it back.
        query = (
            t"SELECT pid FROM pg_stat_activity WHERE backend_type = 'startup'"
            t" AND wait_event IS DISTINCT FROM 'RecoveryApplyDelay'"
            t" AND NOT pg_is_wal_replay_paused()"
            t" AND pg_last_wal_receive_lsn() - '0/0' > {record_lsn}"
        )
        if lsn > replayed or ended or await facts.rows(conn, query):
            replayed = lsn
            until = time.monotonic() + REPLAY_IDLE_S
        if time.monotonic() > until:
            raise Refused(f"replay has stopped at {format_lsn(lsn)}, before the end of WAL")
        await asyncio.sleep(0.02)

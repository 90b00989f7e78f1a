"""Starts a new WAL segment before a handover, so that the timeline forks near a segment's start.

The new primary's first synchronous commit waits until a standby has streamed the fork's segment
from its start twice, once for each timeline. A switch pads the rest of the segment instead, and
commits wait while that travels once. So it is done only where it saves more than it costs.
"""

import asyncio
import logging
import shutil
from dataclasses import dataclass
from pathlib import Path
from typing import LiteralString

from pgregent.adapters.postgres import promotion, sql
from pgregent.adapters.postgres.asyncio_tasks import Poll, now
from pgregent.core.errors import Refused, Unavailable

MAX_PADDING = 16 << 20
"""Bytes for which commits may have to wait, however large the segments are."""
SPARE_SEGMENTS = 4
"""A server that has no room for its next segment crashes."""
SHUTDOWN_WITHIN = 1.0
"""Seconds for which clients are assumed to go on writing after the switch."""
STANDBY_TIMEOUT = 1.0
"""Seconds without progress after which the standbys are no longer waited for."""
QUERY_TIMEOUT = 10.0

_WAL: LiteralString = """
SELECT (pg_current_wal_flush_lsn() - '0/0')::int8 AS lsn,
       pg_size_bytes(current_setting('wal_segment_size')) AS segment_size,
       current_setting('archive_mode') <> 'off' AS archives,
       count(*) AS standbys, coalesce(bool_or(s.sync_priority > 0), false) AS synchronous,
       coalesce(min(s.flush_lsn - '0/0'), 0)::int8 AS standby_lsn
FROM pg_stat_get_wal_senders() s, pg_stat_get_activity(s.pid) a
WHERE s.state = 'streaming' AND s.replay_lsn IS NOT NULL AND a.datid IS NULL
"""

log = logging.getLogger("pgregent")


@dataclass(frozen=True, slots=True)
class Wal:
    """A primary's WAL, and its physical standbys. All of them have flushed up to `standby_lsn`."""

    lsn: int
    segment_size: int
    archives: bool
    standbys: int
    synchronous: bool
    standby_lsn: int


def is_worthwhile(wal: Wal, bytes_per_second: float, free_bytes: int) -> bool:
    """Whether a switch would shorten the time for which clients wait."""
    used = wal.lsn % wal.segment_size
    return (
        # With archiving the shutdown switches, and would then have a whole segment to pad.
        not wal.archives
        and wal.synchronous
        and wal.standbys > 1
        and wal.segment_size - used <= min(2 * used, MAX_PADDING)
        and bytes_per_second * SHUTDOWN_WITHIN < used
        and wal.lsn - wal.standby_lsn < MAX_PADDING
        and free_bytes >= SPARE_SEGMENTS * wal.segment_size
    )


async def checkpoint_and_switch(
    conn: sql.Connection, postmaster: int | None, data_dir: Path
) -> None:
    """Run CHECKPOINT on a primary. Then switch the segment if that is worthwhile, and wait until
    the standbys have the padding. Raises Refused, Unavailable, but not for a failed switch."""
    began, before = now(), await _read(conn)
    await promotion.checkpoint(conn, postmaster)
    try:
        wal = await _read(conn)
        rate = (wal.lsn - before.lsn) / (now() - began)
        disk = await asyncio.to_thread(shutil.disk_usage, data_dir / "pg_wal")
        if is_worthwhile(wal, rate, disk.free):
            await sql.fetch(conn, "SELECT pg_switch_wal()", timeout=QUERY_TIMEOUT)
            # Its record makes every server create the next file now, instead of in the downtime.
            await promotion.checkpoint(conn, postmaster)
            await _wait_for_standbys(conn)
    except (Refused, Unavailable, OSError) as error:
        log.warning("could not switch the WAL segment, so the handover may take longer: %s", error)


async def _wait_for_standbys(conn: sql.Connection) -> None:
    first = last = await _read(conn)
    async for poll in Poll(STANDBY_TIMEOUT, 0.02):
        wal = await _read(conn)
        if not wal.standbys or wal.standby_lsn >= first.lsn:
            return
        if wal.standby_lsn > last.standby_lsn:
            last = wal
            poll.extend()


async def _read(conn: sql.Connection) -> Wal:
    return Wal(**(await sql.fetch(conn, _WAL, timeout=QUERY_TIMEOUT))[0])

"""Fills the current WAL segment before a handover, so that little WAL travels during the downtime.

The new primary's first synchronous commit waits until a standby has streamed the fork's segment
from its start twice, once for each timeline. With archiving, the shutdown instead pads the segment,
and waits until the standbys have the padding.

After pg_switch_wal(), commits would wait behind the whole padding, for seconds on a distant link.
So the agent writes logical messages, each once the standbys have the previous one.

Logical consumers would receive those messages, also on a standby, whose slots the primary cannot
know. So nothing is filled with wal_level = logical, without which no member can decode WAL.
"""

import asyncio
import logging
import math
import shutil
from dataclasses import dataclass
from pathlib import Path
from typing import LiteralString

from pgregent.common.adapters import round_trips
from pgregent.common.ports.time_limits import time_limit
from pgregent.common.utilities.asyncio_tasks import Poll, now
from pgregent.core.errors import Refused, Unavailable
from pgregent.member.server.promotion import promotion
from pgregent.postgres.connections import sql

MIN_ROUND_TRIP = 0.01
"""Seconds. Between closer members, the filling hardly shortens the downtime."""
MAX_PADDING = 16 << 20
"""The most bytes that are added, however large the segments are."""
FIRST_PIECE = 16 << 10
MAX_PIECE = 512 << 10
"""Less than the default maximum_lag_on_failover, in case the primary dies meanwhile."""
SPARE_SEGMENTS = 4
"""A server that has no room for its next segment crashes."""
SPARE_BYTES = 512 << 10
SHUTDOWN_WITHIN = 3.0
"""Clients are assumed to write SPARE_BYTES, and for these seconds, before the shutdown."""
COMMIT_DELAY = 0.03
"""Seconds that a piece may take, beyond twice the time of the fastest one."""
FILL_TIMEOUT = 8.0
STANDBY_TIMEOUT = 1.0
"""Seconds for one piece to reach all standbys. The shutdown would wait for the slowest, too."""
QUERY_TIMEOUT = 10.0

_TOO_SLOW = "a standby receives WAL too slowly"
_FLUSHED: LiteralString = "SELECT (pg_current_wal_flush_lsn() - '0/0')::int8"
_WAL: LiteralString = """
SELECT (pg_current_wal_flush_lsn() - '0/0')::int8 AS lsn,
       pg_size_bytes(current_setting('wal_segment_size')) AS segment_size,
       current_setting('archive_mode') <> 'off' AS archives,
       count(*) AS standbys, coalesce(bool_or(s.sync_priority > 0), false) AS synchronous,
       coalesce(min(s.flush_lsn - '0/0'), 0)::int8 AS standby_lsn,
       coalesce(current_setting('effective_wal_level', true), current_setting('wal_level'))
           = 'logical' AS is_decodable
FROM pg_stat_get_wal_senders() s, pg_stat_get_activity(s.pid) a
WHERE s.state = 'streaming' AND s.replay_lsn IS NOT NULL AND a.datid IS NULL
"""

log = logging.getLogger("pgregent")


@dataclass(frozen=True, slots=True, kw_only=True)
class Wal:
    """A primary's WAL, and its physical standbys. All of them have flushed up to `standby_lsn`."""

    lsn: int
    segment_size: int
    archives: bool
    standbys: int
    synchronous: bool
    standby_lsn: int
    is_decodable: bool


def useful_padding(wal: Wal, bytes_per_second: float, free_bytes: int) -> int:
    """Return how many bytes of padding would shorten the downtime."""
    used = wal.lsn % wal.segment_size
    padding = wal.segment_size - used
    expected = SPARE_BYTES + int(bytes_per_second * SHUTDOWN_WITHIN)
    if wal.archives:
        # If the WAL reached the next segment, the shutdown would have to pad all of that.
        padding -= expected
    elif not (wal.synchronous and wal.standbys > 1) or used < max(expected, padding // 2):
        return 0
    keep_up = wal.standbys > 0 and wal.lsn - wal.standby_lsn < MAX_PADDING
    has_room = free_bytes >= SPARE_SEGMENTS * wal.segment_size
    is_harmless = keep_up and has_room and not wal.is_decodable
    return padding if is_harmless and 0 < padding <= MAX_PADDING else 0


class SegmentFiller:
    """Tries each segment once, although a switchover may repeat its checkpoint."""

    def __init__(self) -> None:
        self._tried: tuple[int | None, int] | None = None

    async def checkpoint_and_fill(
        self, conn: sql.Connection, postmaster: int | None, data_dir: Path
    ) -> None:
        """Run CHECKPOINT on a primary, and fill its segment if that is useful. Raises Refused,
        Unavailable, but not if only the filling fails."""
        began = now()
        before = await sql.value(conn, _FLUSHED, timeout=QUERY_TIMEOUT)
        await promotion.checkpoint(conn, postmaster)
        if round_trips.longest() < MIN_ROUND_TRIP:
            return
        try:
            async with asyncio.timeout(time_limit(FILL_TIMEOUT)):
                wal = await _read(conn)
                rate = (wal.lsn - before) / (now() - began)
                disk = await asyncio.to_thread(shutil.disk_usage, data_dir / "pg_wal")
                segment = postmaster, wal.lsn // wal.segment_size
                if segment != self._tried and (padding := useful_padding(wal, rate, disk.free)):
                    self._tried = segment
                    await _fill(conn, wal, wal.lsn + padding)
        except (Refused, Unavailable, OSError) as error:
            log.info("handing over without filling the WAL segment: %s", str(error) or _TOO_SLOW)


async def _fill(conn: sql.Connection, wal: Wal, end: int) -> None:
    """Write WAL up to `end`, in pieces that grow for as long as they hardly delay commits. Give up
    early if they stay too small: a fuller segment makes the handover longer. Raises Unavailable."""
    piece = FIRST_PIECE
    fastest = math.inf
    speed = 0.0
    since = now()
    limit = time_limit(FILL_TIMEOUT)
    while (rest := end - wal.lsn) > 0:
        began = now()
        if began - since > limit / 5 and rest > speed * (since + limit - began):
            raise Unavailable("postgres", _TOO_SLOW)
        # Page headers add about one byte to every 256.
        count = min(piece, rest) // 257 + 1
        query = t"""
            SELECT set_config('synchronous_commit', 'local', true),
                   pg_logical_emit_message(true, 'pgregent', repeat(repeat(' ', 256), {count}))
        """
        await sql.value(conn, query, timeout=QUERY_TIMEOUT)
        wal = await _wait_for_standbys(conn, wal.standbys)
        took = now() - began
        fastest = min(fastest, took)
        speed = max(speed, piece / took)
        growth = min(2, (2 * fastest + COMMIT_DELAY) / took)
        piece = min(max(FIRST_PIECE, int(piece * growth)), MAX_PIECE)


async def _wait_for_standbys(conn: sql.Connection, standbys: int) -> Wal:
    """Wait until so many standbys have the present WAL. Raises Unavailable."""
    end = 0
    async for _ in Poll(timeout=time_limit(STANDBY_TIMEOUT)):
        wal = await _read(conn)
        if wal.standbys < standbys:
            raise Unavailable("postgres", "a standby has disconnected")
        if wal.standby_lsn >= (end := end or wal.lsn):
            return wal
    raise Unavailable("postgres", _TOO_SLOW)


async def _read(conn: sql.Connection) -> Wal:
    return Wal(**(await sql.fetch(conn, _WAL, timeout=QUERY_TIMEOUT))[0])

"""Checks whether a standby cluster's member can follow the upstream cluster.

No register records where that cluster's timelines fork. If the member's WAL has diverged, or the
next WAL has been removed, PostgreSQL just keeps retrying. Most of the time it appears to be
streaming, because it receives the last segment of the old timeline again and again.
"""

import asyncio
from dataclasses import dataclass, replace
from pathlib import Path

from pgregent.common.ports.postgres import Upstream
from pgregent.common.utilities.timeline_history import parse_history
from pgregent.core.errors import Refused
from pgregent.core.types.observation import NEEDS_CLONE
from pgregent.core.types.register import Position
from pgregent.member.server.monitor import end_of_wal
from pgregent.member.server.monitor.observer import Observer
from pgregent.member.server.server_config import ServerConfig
from pgregent.member.server.standby import upstream_host
from pgregent.postgres.connections import sql
from pgregent.postgres.instance import Directories, Instance
from pgregent.postgres.queries import status as status_queries
from pgregent.postgres.queries import wal as wal_queries
from pgregent.postgres.wal.layout import CHECKPOINT_REDO, PAGE, written_until
from pgregent.postgres.wal.segments import segment_size
from pgregent.postgres.wal.timelines import read_history, segment_in_history

CHECKS = 5
AWAITED_CHECK_INTERVAL = 0.1
"""Check several times: between two segments, recovery that is reading has none open either."""
END_OF_TIME = 1 << 64
"""The end of the newest timeline: greater than any LSN."""
COMPARED_BYTES = 65536


@dataclass(frozen=True, slots=True, kw_only=True)
class Comparison:
    """The result of one comparison."""

    diverged_at: int | None = 0
    """See Divergence.lsn; 0 if the member can follow; None if unknown."""
    wal_removed: bool = False
    """True if the upstream has removed the next WAL. An archive may still have it."""
    no_primary: bool = False
    """True if the upstream cluster has several hosts, and only standbys answer."""
    end: Position | None = None
    replay_lsn: int = 0


async def compare(
    config: ServerConfig,
    observer: Observer,
    cluster: Upstream,
    source: Upstream,
    previous: Comparison,
) -> Comparison:
    """Compare this standby with the upstream `cluster`. `source` is the server that it streams
    from, and `previous` the last result. Raises Refused, Unavailable."""
    async with observer.connection() as conn:
        own = await status_queries.observe(conn)
        end = await observer.wal_end(conn, own)
    async with upstream_host.session(config, cluster) as conn:
        status = await status_queries.observe(conn)
        if status.system_identifier != own.system_identifier:
            raise Refused(
                f"standby_cluster: {cluster.host} has system identifier "
                f"{status.system_identifier}, but this cluster has {own.system_identifier}: "
                "correct host and port"
            )
        no_primary = status.in_recovery and "," in cluster.host
        found = Comparison(
            diverged_at=0,
            wal_removed=False,
            no_primary=no_primary,
            end=end or previous.end,
            replay_lsn=own.replay_lsn,
        )
        is_replaying = own.replay_lsn != previous.replay_lsn
        if end is None:
            return found if is_replaying else replace(found, diverged_at=None)
        is_receiving = previous.end is not None and end.lsn > previous.end.lsn
        has_all = own.replay_lsn == status.end_lsn
        keeps_up = has_all or (is_receiving and is_replaying)
        if keeps_up and own.stream is not None and own.stream.received_timeline >= status.timeline:
            return found
        # Without a primary, it is not known yet which standby's WAL will be continued.
        if not no_primary and (left := await _diverged_at(config, conn, status, end)):
            return replace(found, diverged_at=left)
    removed = not is_receiving and not await _has_next_wal(config, source, end)
    return replace(found, wal_removed=removed)


async def _diverged_at(
    instance: Instance, conn: sql.Connection, status: status_queries.PgStatus, end: Position
) -> int:
    """Return where the WAL that ends at `end` diverges from the server at `conn`; 0 if it does not.
    Return NEEDS_CLONE if both wrote the same timeline: pg_rewind would miss that fork."""
    timeline = status.timeline
    reached = status.end_lsn
    theirs = await wal_queries.history(conn, timeline)
    ours = await asyncio.to_thread(read_history, instance.data_dir, end.timeline)
    left = divergence_point(end, ours, timeline, theirs)
    if status.in_recovery:
        return left if left < reached else 0  # Otherwise that standby is just lagging.
    if left and timeline == end.timeline:
        return NEEDS_CLONE
    size = status.wal_segment_size

    async def read(lsn: int, length: int) -> bytes:
        name = segment_in_history(theirs, timeline, lsn // size, size)
        return await wal_queries.read_wal(conn, name, lsn % size, length, timeout=5.0)

    common = left or min(end.lsn, reached)
    name = segment_in_history(ours, end.timeline, (common - 1) // size, size)
    segment = instance.data_dir / "pg_wal" / name
    start, own = await asyncio.to_thread(_last_bytes, segment, common, size)
    if own and await read(start, len(own)) not in (own, b""):
        return NEEDS_CLONE
    # The walreceiver may have overwritten that segment with the upstream's, but not pg_control.
    control = await asyncio.to_thread(instance.control_data)
    at = control.checkpoint_lsn
    redo = control.redo_lsn
    if at + CHECKPOINT_REDO.size <= min(common, (at // PAGE + 1) * PAGE):
        record = await read(at, CHECKPOINT_REDO.size)
        if len(record) == CHECKPOINT_REDO.size and CHECKPOINT_REDO.unpack(record)[0] != redo:
            return NEEDS_CLONE
    return left


def _last_bytes(segment: Path, end: int, size: int) -> tuple[int, bytes]:
    """Return the LSN and bytes of the last WAL before `end` in a segment, without the zeros after a
    switch. The bytes are empty if the file is gone."""
    first = (end - 1) // size * size
    try:
        with segment.open("rb") as file:
            written = written_until(file, end - first)
            start = file.seek(max(0, written - COMPARED_BYTES))
            return first + start, file.read(written - start)
    except OSError:
        return first, b""


async def awaited_segment(dirs: Directories, observer: Observer) -> int | None:
    """Return the number of the segment that a starting server waits for. Raises Refused."""
    postmaster = observer.postmaster
    awaited = set[int | None]()
    for _ in range(CHECKS):
        if postmaster is None or not observer.is_starting():
            return None
        awaited.add(await asyncio.to_thread(end_of_wal.awaited_segment, dirs, postmaster))
        await asyncio.sleep(AWAITED_CHECK_INTERVAL)
    number = awaited.pop()
    is_same_start = postmaster == observer.postmaster and observer.is_starting()
    return number if is_same_start and not awaited else None


async def awaited_removed_segment(
    config: ServerConfig, observer: Observer, source: Upstream
) -> int | None:
    """Return `awaited_segment` if `source` has removed it. Raises Refused, Unavailable."""
    if (number := await awaited_segment(config, observer)) is None:
        return None
    size = await asyncio.to_thread(segment_size, config.data_dir)
    has_it = await _has_next_wal(config, source, Position(0, number * size))
    return None if has_it else number


def divergence_point(end: Position, ours: bytes, timeline: int, theirs: bytes) -> int:
    """Return where WAL that ends at `end`, with the history file `ours`, diverges from `timeline`,
    with the history file `theirs`; 0 if it is a prefix of that timeline's WAL."""
    other = [(e.timeline, e.switch_lsn) for e in parse_history(theirs)]
    own = [(e.timeline, e.switch_lsn) for e in parse_history(ours)]
    own = own or [entry for entry in other if entry[0] < end.timeline]
    own.append((end.timeline, end.lsn))
    other.append((timeline, END_OF_TIME))
    common = 1
    for (mine, reached), (found, ended) in zip(own, other, strict=False):
        if mine != found:
            return common
        common = min(reached, ended)
        if reached != ended and (mine != end.timeline or reached > ended):
            return common
    return 0


async def _has_next_wal(config: ServerConfig, source: Upstream, end: Position) -> bool:
    """True unless `source` has removed the WAL that follows `end`."""
    async with upstream_host.session(config, source) as conn:
        reached = (await status_queries.observe(conn)).end_lsn
        return reached <= end.lsn or await wal_queries.has_wal(conn, end.lsn + 1)

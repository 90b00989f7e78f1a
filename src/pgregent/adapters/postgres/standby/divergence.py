"""Compares a standby cluster's member with the cluster that it follows.

No register tells where that cluster's timelines fork. PostgreSQL only goes on trying to stream if
the member's log has left them, or if the WAL that comes next is gone. Meanwhile it looks as if it
streamed for most of the time: it receives the last segment of the old timeline again and again.
"""

import asyncio
from dataclasses import dataclass, replace
from pathlib import Path

from pgregent.adapters.postgres import sql
from pgregent.adapters.postgres.monitor import end_of_wal
from pgregent.adapters.postgres.monitor.observer import Observer
from pgregent.adapters.postgres.queries import status as status_queries
from pgregent.adapters.postgres.queries import wal as wal_queries
from pgregent.adapters.postgres.server_config import ServerConfig
from pgregent.adapters.postgres.standby import upstream_host
from pgregent.adapters.postgres.wal.control_file import controldata
from pgregent.adapters.postgres.wal.layout import CHECKPOINT_REDO, PAGE, written_until
from pgregent.adapters.postgres.wal.segments import format_lsn, segment_size
from pgregent.adapters.postgres.wal.timelines import file_of, parse_history, read_history
from pgregent.core.errors import Refused
from pgregent.core.types import NEEDS_CLONE, Position
from pgregent.ports.postgres import Upstream

LOOKS = 5
LOOK_EVERY = 0.1
"""Recovery that reads WAL has no segment open for a moment, too, between two of them."""
ENDLESS = 1 << 64
"""Where the newest timeline ends: after any LSN."""
COMPARED_BYTES = 65536


@dataclass(frozen=True, slots=True)
class Finding:
    """The result of one comparison."""

    left_at: int | None = 0
    """See core.types.Divergence.lsn; 0 if it can follow; None if unknown."""
    removed: bool = False
    """Whether the upstream has removed the WAL that comes next. An archive may still have it."""
    no_primary: bool = False
    """Whether the other cluster has several hosts, and only standbys among them answer."""
    end: Position | None = None
    replay_lsn: int = 0


async def compare(
    config: ServerConfig, observer: Observer, there: Upstream, source: Upstream, before: Finding
) -> Finding:
    """`there` is the other cluster, `source` the server from which this one streams, and `before`
    what the last comparison found. Raises Refused, Unavailable."""
    async with observer.connection() as conn:
        own = await status_queries.observe(conn)
        end = await observer.log_end(conn, own)
    async with upstream_host.session(config, there) as conn:
        status = await status_queries.observe(conn)
        if status.system_identifier != own.system_identifier:
            raise Refused(
                f"standby_cluster: {there.host} has system identifier {status.system_identifier}, "
                f"expected {own.system_identifier}, this cluster's: correct host and port"
            )
        no_primary = status.in_recovery and "," in there.host
        found = Finding(0, False, no_primary, end or before.end, own.replay_lsn)
        replays = own.replay_lsn != before.replay_lsn
        if end is None:
            return found if replays else replace(found, left_at=None)
        grows = before.end is not None and end.lsn > before.end.lsn
        has_all = own.replay_lsn == upstream_host.wal_end(status)
        if _streams(own, upstream_host.timeline(status)) and (has_all or (grows and replays)):
            return found
        # Without a primary it is open which of that cluster's logs will go on.
        if not no_primary and (left := await _diverged_at(config, conn, status, end)):
            return replace(found, left_at=left)
    return replace(found, removed=not grows and not await _has_next(config, source, end))


async def _diverged_at(
    config: ServerConfig, conn: sql.Connection, status: status_queries.PgStatus, end: Position
) -> int:
    """Where the WAL that ends at `end` leaves that of the server at `conn`; 0 if it does not.
    NEEDS_CLONE if both have written one timeline: pg_rewind would miss that fork."""
    timeline, reached = upstream_host.timeline(status), upstream_host.wal_end(status)
    theirs = await wal_queries.history(conn, timeline)
    ours = await asyncio.to_thread(read_history, config.data_dir, end.timeline)
    left = left_at(end, ours, timeline, theirs)
    if status.in_recovery:
        return left if left < reached else 0  # Else that standby is only behind.
    if left and timeline == end.timeline:
        return NEEDS_CLONE
    size = status.wal_segment_size

    async def read(lsn: int, length: int) -> bytes:
        name = file_of(theirs, timeline, lsn // size, size)
        return await wal_queries.read_wal(conn, name, lsn % size, length, timeout=5.0)

    common = left or min(end.lsn, reached)
    name = file_of(ours, end.timeline, (common - 1) // size, size)
    segment = config.data_dir / "pg_wal" / name
    start, own = await asyncio.to_thread(_last_bytes, segment, common, size)
    if own and await read(start, len(own)) not in (own, b""):
        return NEEDS_CLONE
    # The walreceiver may have overwritten that segment with the other side's, but not pg_control.
    control = await asyncio.to_thread(controldata, config.bin_dir, config.data_dir)
    at, redo = control.checkpoint_lsn, control.redo_lsn
    if at + CHECKPOINT_REDO.size <= min(common, (at // PAGE + 1) * PAGE):
        record = await read(at, CHECKPOINT_REDO.size)
        if len(record) == CHECKPOINT_REDO.size and CHECKPOINT_REDO.unpack(record)[0] != redo:
            return NEEDS_CLONE
    return left


def _last_bytes(segment: Path, end: int, size: int) -> tuple[int, bytes]:
    """The last WAL before `end` in a segment, without the zeros after a switch, and its LSN. Empty
    if the file is gone."""
    first = (end - 1) // size * size
    try:
        with segment.open("rb") as file:
            written = written_until(file, end - first)
            start = file.seek(max(0, written - COMPARED_BYTES))
            return first + start, file.read(written - start)
    except OSError:
        return first, b""


async def awaited_removed_segment(
    config: ServerConfig, observer: Observer, source: Upstream
) -> int | None:
    """The number of the segment for which a server waits that lets nobody in yet, if `source` no
    longer has it. Raises Refused, Unavailable."""
    postmaster, awaited = observer.postmaster, set[int | None]()
    for _ in range(LOOKS):
        if postmaster is None:
            return None
        awaited.add(await asyncio.to_thread(end_of_wal.awaited, config, postmaster))
        await asyncio.sleep(LOOK_EVERY)
    number = awaited.pop()
    if awaited or number is None or postmaster != observer.postmaster or not observer.is_starting():
        return None
    size = await asyncio.to_thread(segment_size, config.data_dir)
    has_it = await _has_next(config, source, Position(0, number * size))
    return None if has_it else number


def _streams(own: status_queries.PgStatus, timeline: int) -> bool:
    """Whether this standby receives WAL of this timeline or of a newer one."""
    receiver = own.walreceiver
    if receiver is None or receiver.status != "streaming":
        return False
    return receiver.received_timeline >= timeline


def left_at(end: Position, ours: bytes, timeline: int, theirs: bytes) -> int:
    """Where a log that ends at `end`, and has the history file `ours`, leaves the lineage of
    `timeline`, which has the history file `theirs`; 0 if that log is a beginning of the lineage."""
    other = [(e.timeline, e.switch_lsn) for e in parse_history(theirs)]
    own = [(e.timeline, e.switch_lsn) for e in parse_history(ours)]
    own = own or [entry for entry in other if entry[0] < end.timeline]
    own.append((end.timeline, end.lsn))
    common = 1
    for (mine, reached), (found, ended) in zip(own, [*other, (timeline, ENDLESS)], strict=False):
        if mine != found:
            return common
        common = min(reached, ended)
        if reached != ended and (mine != end.timeline or reached > ended):
            return common
    return 0


async def _has_next(config: ServerConfig, source: Upstream, end: Position) -> bool:
    """Whether the server from which this one streams has the WAL that comes next."""
    async with upstream_host.session(config, source) as conn:
        reached = upstream_host.wal_end(await status_queries.observe(conn))
        return reached <= end.lsn or await wal_queries.has_wal(conn, format_lsn(end.lsn + 1))

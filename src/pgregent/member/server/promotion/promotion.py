"""The steps of a promotion that take time: replay, the end of recovery, and checkpoints."""

import asyncio
import contextlib
from collections.abc import Awaitable, Sequence
from functools import partial

from pgregent.common.utilities.asyncio_tasks import POLL_INTERVAL, Poll
from pgregent.common.utilities.postgresql_versions import Since
from pgregent.common.utilities.timeline_history import is_stub
from pgregent.common.utilities.wal_names import format_lsn
from pgregent.core.errors import Unavailable
from pgregent.member.server.monitor.catalog_locks import is_lock_timeout
from pgregent.member.server.monitor.observer import Observer
from pgregent.member.server.monitor.stalled_replay import ReplayMonitor
from pgregent.member.server.process.shutdown import NO_LIMIT
from pgregent.member.server.promotion.promotion_blockers import Blockers
from pgregent.postgres.connections import sql
from pgregent.postgres.instance import Directories
from pgregent.postgres.programs.progress import (
    CHECKPOINTER,
    POLL_EVERY,
    STARTUP,
    Progress,
    wait_while_progressing,
)
from pgregent.postgres.queries import promotion as promotion_queries
from pgregent.postgres.queries import status as status_queries
from pgregent.postgres.wal import timelines

CHECKPOINT_IDLE_TIMEOUT = 300.0
PROMOTE_TIMEOUT = 15.0
REPLAY_TIMEOUT = 15.0
"""Each of these timeouts is in seconds, and counts from the last progress."""


def fill_history_below(dirs: Directories, term: int) -> int:
    """Create history files so that the next promotion picks timeline `term`, and return their
    `last_fork_lsn`. If a clone lacks an ancestor's file, rebuild it: a stub in its place could
    reach the archive."""
    newest, history = timelines.newest_timeline(dirs.data_dir)
    timelines.write_history_chain(dirs.data_dir, newest, history, dirs.owner)
    timelines.write_stubs(dirs.data_dir, term, dirs.owner)
    return timelines.last_fork_lsn(dirs.data_dir)


def correct_history(dirs: Directories, timeline: int) -> None:
    """Apply `correct_fork` to a primary that may just have been promoted. Raises Refused."""
    if not is_stub(timelines.read_history(dirs.data_dir, timeline)):
        timelines.correct_fork(dirs.data_dir, timeline, dirs.owner)


async def finish_replay(
    conn: sql.Connection, observer: Observer, replay: ReplayMonitor
) -> status_queries.PgStatus:
    """Wait until all received WAL is replayed, terminating sessions that block replay. Lowering
    max_standby_streaming_delay would not help: blocked replay does not reread it. Raises Refused
    if WAL is damaged, since a promotion would discard all that follows; Unavailable."""
    replayed = 0
    startup = Progress(observer.postmaster, of_start=True, titles=STARTUP)
    async for poll in Poll(timeout=REPLAY_TIMEOUT):
        status = await status_queries.observe(conn)
        if not status.in_recovery or status.replay_lsn >= status.receive_lsn:
            return status
        if status.replay_lsn > replayed:
            replayed = status.replay_lsn
            poll.extend()
            observer.record_replay_progress(status)
        elif poll.waited > POLL_EVERY and await startup.idle_for() < POLL_EVERY / 2:
            poll.extend()
            observer.record_promotion_progress()
        if await replay.has_replayed_all(conn, status):
            return status
        await _unless_locked(promotion_queries.terminate_sessions_blocking_replay(conn))
    raise Unavailable("postgres", f"cannot promote: WAL replay is stuck at {format_lsn(replayed)}")


def can_stream_during_promotion(status: status_queries.PgStatus, last_fork_lsn: int) -> bool:
    """True if standbys may stream from this one before its promotion is complete. They would also
    get a partial record at the end of its WAL, and a history file that is not corrected yet."""
    return status.replay_lsn >= status.receive_lsn and status.replay_lsn > last_fork_lsn


async def end_recovery(conn: sql.Connection, observer: Observer, slots: Sequence[str]) -> int:
    """Promote, create `slots` meanwhile, and return the new timeline. This takes long with many
    files on a slow disk."""
    unblock = None
    postmaster = observer.postmaster
    if postmaster is not None and observer.config.major >= Since.PROMOTION_WAITS_FOR_PROCESSES:
        unblock = partial(_unblock, Blockers(conn, postmaster, observer.config))
    work = promotion_queries.promote(conn, timeout=NO_LIMIT, slots=slots, while_waiting=unblock)
    return await _wait_for_timeline(work, observer)


async def _unblock(blockers: Blockers) -> None:
    await _unless_locked(blockers.terminate_if_due())


async def _unless_locked(query: Awaitable[object]) -> None:
    """Run the query, but ignore a timeout on a catalog that the old primary has left locked."""
    try:
        await query
    except Unavailable as error:
        if not is_lock_timeout(error):
            raise


async def await_end_of_recovery(observer: Observer) -> int:
    """Wait for a promotion that a signal has requested, and return the new timeline. It releases
    the locks of the old primary, and so lets the agent in."""

    async def log_in() -> int:
        while True:
            if not observer.is_standby:
                with contextlib.suppress(Unavailable):
                    async with observer.connection() as conn:
                        if timeline := await promotion_queries.new_timeline(conn):
                            return timeline
            await asyncio.sleep(POLL_INTERVAL)

    return await _wait_for_timeline(log_in(), observer)


async def _wait_for_timeline(work: Awaitable[int], observer: Observer) -> int:
    try:
        return await wait_while_progressing(
            work, observer.postmaster, PROMOTE_TIMEOUT, observer.record_promotion_progress, STARTUP
        )
    except TimeoutError:
        raise Unavailable("postgres", "timed out waiting for the promotion to complete") from None


async def checkpoint(conn: sql.Connection, postmaster: int | None) -> None:
    """Run CHECKPOINT, and wait for as long as the checkpointer makes progress."""
    work = promotion_queries.checkpoint(conn, timeout=NO_LIMIT)
    try:
        await wait_while_progressing(work, postmaster, CHECKPOINT_IDLE_TIMEOUT, titles=CHECKPOINTER)
    except TimeoutError:
        raise Unavailable("postgres", "timed out waiting for CHECKPOINT: no progress") from None

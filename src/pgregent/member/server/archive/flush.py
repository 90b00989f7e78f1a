"""Has a primary archive all its WAL now."""

import asyncio
import time
from collections.abc import Callable

from pgregent.core.reasons import Reason
from pgregent.member.server.promotion import promotion
from pgregent.postgres.datadir import archive_status, server_log
from pgregent.postgres.instance import Instance
from pgregent.postgres.queries import archive as archive_queries
from pgregent.postgres.system.postmaster import postmaster_of
from pgregent.postgres.wal.segment_files import extra_time

FAILING_AFTER = 5.0
FLUSH_STALLED_AFTER = 30.0
"""Seconds without progress after which archiving counts as broken: with failures, and without."""


async def archive_all(
    instance: Instance, progress: Callable[[str], None], *, checkpoint: bool
) -> str:
    """Return why the newest WAL was not archived; empty if it was. `checkpoint` shortens a shutdown
    that follows. Raises Refused, Unavailable."""
    async with instance.local_session() as conn:
        if checkpoint:
            progress("running a checkpoint to shorten the shutdown")
            await promotion.checkpoint(conn, postmaster_of(instance.data_dir))
        status = await archive_queries.status(conn)
        if status.mode == "off":
            return Reason("archiving_off", "archive_mode is off")
        await archive_queries.commit_locally(conn)
        await archive_queries.switch_segment(conn, status.segment_size)
        left = set(await asyncio.to_thread(archive_status.ready_files, instance))
        count = len(left)
        progress_at = time.monotonic()
        while left := left & set(await asyncio.to_thread(archive_status.ready_files, instance)):
            progress("archiving the newest WAL" + (f": {len(left)} files" if len(left) > 9 else ""))
            if len(left) < count:
                count = len(left)
                progress_at = time.monotonic()
            waited = time.monotonic() - progress_at
            status = await archive_queries.status(conn)
            if status.failing_on and waited > FAILING_AFTER:
                return await _with_log(f"archive_command fails for {status.failing_on}", instance)
            if waited > FLUSH_STALLED_AFTER + extra_time(status.segment_size):
                return await _with_log(
                    "archive_command hangs, is not found or is not set", instance
                )
            await asyncio.sleep(0.1)
    return ""


async def _with_log(failure: str, instance: Instance) -> str:
    return f"{failure}; see {await asyncio.to_thread(server_log.location, instance)}"

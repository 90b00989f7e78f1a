"""Finds out why a standby does not replay the WAL that it has received.

PostgreSQL treats a damaged record like the end of WAL: recovery waits, and tries again. So WAL is
damaged if recovery keeps waiting for WAL although a complete record follows. Paused or delayed
replay and recovery conflicts have other wait events, and a torn record is not complete.
"""

import asyncio
import contextlib
from dataclasses import replace
from pathlib import Path

from pgregent.adapters.postgres import sql
from pgregent.adapters.postgres.asyncio_tasks import cancel, has_ended
from pgregent.adapters.postgres.monitor.observer import BUSY_LIMIT, Observer, now
from pgregent.adapters.postgres.queries import status as status_queries
from pgregent.adapters.postgres.wal.records import has_complete_record
from pgregent.adapters.postgres.wal.timelines import wal_timeline_at
from pgregent.core.damaged_wal import damage_problem
from pgregent.core.errors import Refused, Unavailable
from pgregent.core.types import PgState, Postgres

CHECK_EVERY = 0.25
DAMAGED_AFTER = 1.0
"""Seconds for which recovery has to wait before a complete record. It retries every 20 ms."""
_WAITS_FOR_WAL = ("RecoveryRetrieveRetryInterval", "RecoveryWalStream")
_STARTUP = "SELECT wait_event FROM pg_stat_get_activity(NULL) WHERE backend_type = 'startup'"


class ReplayMonitor:
    """Each finding is a replay LSN, and so expires when replay moves."""

    def __init__(self, observer: Observer) -> None:
        self._observer = observer
        self._task: asyncio.Task[None] | None = None
        self._checked_at = self._suspected_at = float("-inf")
        self._observed_lsn = self._suspected_lsn = self._damaged_lsn = self._delayed_lsn = -1

    def reset(self) -> None:
        """Forget all findings, because the server starts or the agent ends."""
        cancel(self._task)
        self._observed_lsn = self._suspected_lsn = self._damaged_lsn = self._delayed_lsn = -1

    def with_findings(self, seen: Postgres) -> Postgres:
        """Return the observation with the cause of its stalled replay. Starts a check if one is
        due: damage ends every walreceiver, so a standby that streams needs none."""
        if seen.state is not PgState.STANDBY:
            return seen
        lsn, before = seen.replay_lsn, self._observed_lsn
        self._observed_lsn = lsn
        behind = seen.position is None or seen.position.lsn > lsn
        due = has_ended(self._task) and now() - self._checked_at >= CHECK_EVERY
        if behind and lsn == before and not seen.streaming and due:
            self._checked_at, self._task = now(), asyncio.create_task(self._check())
        if behind and lsn == self._damaged_lsn:
            return replace(seen, damaged_wal=True, problems=(*seen.problems, damage_problem(lsn)))
        return replace(seen, replay_delayed=True) if lsn == self._delayed_lsn else seen

    async def _check(self) -> None:
        with contextlib.suppress(Refused, Unavailable, OSError):
            async with self._observer.connection() as conn:
                status = await status_queries.observe(conn, timeout=BUSY_LIMIT)
                await self.has_replayed_all(conn, status, timeout=BUSY_LIMIT)

    async def has_replayed_all(
        self, conn: sql.Connection, status: status_queries.PgStatus, *, timeout: float = 1.0
    ) -> bool:
        """True if recovery waits for WAL, and at most a torn record is left of the WAL that
        `status` shows. Raises Refused if that WAL is damaged, Unavailable."""
        rows = await sql.fetch(conn, _STARTUP, timeout=timeout)
        event, lsn = rows[0]["wait_event"] if rows else None, status.replay_lsn
        self._delayed_lsn = lsn if event == "RecoveryApplyDelay" else -1
        if event not in _WAITS_FOR_WAL:
            return False
        data_dir = self._observer.config.data_dir
        if not await asyncio.to_thread(_has_unreplayed_record, data_dir, status):
            return True
        if lsn != self._suspected_lsn:
            self._suspected_lsn, self._suspected_at = lsn, now()
        elif now() - self._suspected_at >= DAMAGED_AFTER:
            self._damaged_lsn = lsn
            raise Refused(damage_problem(lsn).text)
        return False


def _has_unreplayed_record(data_dir: Path, status: status_queries.PgStatus) -> bool:
    if status.receive_lsn <= status.replay_lsn:
        return False
    timeline = wal_timeline_at(data_dir, status.receive_lsn) or status.timeline
    return has_complete_record(data_dir, timeline, status.replay_lsn, status.receive_lsn)

"""Finds out why a standby does not replay the WAL that it has received.

PostgreSQL treats a damaged record like the end of WAL: recovery waits, and tries again. But a
frozen startup process also seems to wait for WAL although a complete record follows. So WAL is
damaged only if that process keeps waking up, or the record fails its checksum. Paused or delayed
replay and recovery conflicts have other wait events, and a torn record is not complete.
"""

import asyncio
import contextlib
from dataclasses import replace
from pathlib import Path

from pgregent.common.periodic.runner import Runner
from pgregent.common.periodic.work import WorkPlan
from pgregent.common.utilities.asyncio_tasks import now
from pgregent.common.utilities.wal_names import format_lsn
from pgregent.core.backoff import Backoff
from pgregent.core.errors import Refused
from pgregent.core.timing import BUSY_LIMIT
from pgregent.core.types.large_value import updated
from pgregent.core.types.observation import PgState, Postgres, Problem
from pgregent.core.types.problem_kinds import MEMBER_UNFIT, STANDBY_STUCK
from pgregent.core.wal.damaged_wal import damage_problem
from pgregent.member.server.monitor.observer import Observer
from pgregent.postgres.connections import sql
from pgregent.postgres.programs import liveness
from pgregent.postgres.queries import status as status_queries
from pgregent.postgres.wal.intact_records import intact_record
from pgregent.postgres.wal.records import WalFiles, has_complete_record
from pgregent.postgres.wal.timelines import wal_timeline_at

CHECK_EVERY = 0.25
DAMAGED_AFTER = 1.0
"""Seconds for which recovery has to wait before a complete record. It retries every 20 ms."""
RETRIES = 10
"""How often the startup process has to wake up in that time to count as running."""
FROZEN_AFTER = 5.0
"""Seconds for which a startup process has to be stopped, or to wait for one read or write."""
_WAITS_FOR_WAL = ("RecoveryRetrieveRetryInterval", "RecoveryWalStream")
_STARTUP = "SELECT pid, wait_event FROM pg_stat_get_activity(NULL) WHERE backend_type = 'startup'"


class ReplayMonitor:
    """Each finding is a replay LSN, and so expires when replay moves."""

    def __init__(self, observer: Observer, runner: Runner) -> None:
        self._observer = observer
        pauses = Backoff(first=CHECK_EVERY, limit=DAMAGED_AFTER)
        self._work = runner.add(WorkPlan(name="checking why replay stands still", backoff=pauses))
        self._suspected_at = float("-inf")
        self._suspected_sleeps = 0
        self._blocked: tuple[int, int] | None = None
        """The replay LSN and the number of sleeps of a startup process that cannot run."""
        self._blocked_at = 0.0
        self._suspected_lsn: int = -1
        self._observed_lsn = self._damaged_lsn = self._delayed_lsn = self._frozen_lsn = -1

    def reset(self) -> None:
        """Forget all findings, because the server starts or the agent ends."""
        self._work.cancel()
        self._observed_lsn = self._suspected_lsn = self._damaged_lsn = self._delayed_lsn = -1
        self._frozen_lsn = -1

    def with_findings(self, seen: Postgres) -> Postgres:
        """Return the observation with the cause of its stalled replay. Starts a check if one is
        due."""
        if seen.state is not PgState.STANDBY:
            self._work.withdraw()
            return seen
        lsn = seen.replay_lsn
        before = self._observed_lsn
        self._observed_lsn = lsn
        behind = seen.position is None or seen.position.lsn > lsn
        every = DAMAGED_AFTER if seen.streaming else CHECK_EVERY
        if not behind or lsn != before:
            self._work.withdraw()
        elif self._work.is_due(every):
            self._work.start(self._check)
        if behind and lsn == self._damaged_lsn:
            return replace(seen, damaged_wal=True, problems=(*seen.problems, damage_problem(lsn)))
        if behind and lsn == self._frozen_lsn:
            # While it streams, it still confirms commits.
            problem = Problem(
                kind=STANDBY_STUCK if seen.streaming else MEMBER_UNFIT, text=_frozen_text(lsn)
            )
            return replace(seen, problems=(*seen.problems, problem))
        return updated(seen, replay_delayed=lsn == self._delayed_lsn and not seen.streaming)

    async def _check(self) -> None:
        async with self._observer.connection() as conn:
            status = await status_queries.observe(conn, timeout=BUSY_LIMIT)
            with contextlib.suppress(Refused):  # `with_findings` reports damaged or frozen replay.
                await self.has_replayed_all(conn, status, timeout=BUSY_LIMIT)

    async def has_replayed_all(
        self, conn: sql.Connection, status: status_queries.PgStatus, *, timeout: float = 1.0
    ) -> bool:
        """True if recovery waits for WAL, and at most a torn record is left of the WAL that
        `status` shows. Raises Refused if that WAL is damaged or recovery is frozen, Unavailable."""
        rows = await sql.fetch(conn, _STARTUP, timeout=timeout)
        event = rows[0]["wait_event"] if rows else None
        lsn = status.replay_lsn
        self._delayed_lsn = lsn if event == "RecoveryApplyDelay" else -1
        state, sleeps = liveness.scheduling(rows[0]["pid"]) if rows else ("", 0)
        if event not in _WAITS_FOR_WAL:
            if state not in ("D", "T", "t") or self._blocked != (lsn, sleeps):
                self._blocked = (lsn, sleeps)
                self._blocked_at = now()
            self._frozen_lsn = lsn if now() - self._blocked_at >= FROZEN_AFTER else -1
            return False
        data_dir = self._observer.config.data_dir
        if not await asyncio.to_thread(_has_unreplayed_record, data_dir, status):
            return True
        if lsn != self._suspected_lsn:
            self._suspected_lsn = lsn
            self._suspected_at = now()
            self._suspected_sleeps = sleeps
        if now() - self._suspected_at < DAMAGED_AFTER:
            return False
        runs = sleeps - self._suspected_sleeps >= RETRIES
        if not runs and await asyncio.to_thread(_next_record_is_intact, data_dir, status):
            self._frozen_lsn = lsn
            raise Refused(_frozen_text(lsn))
        if status.stream is not None:
            return False  # Damage ends every walreceiver, and this one may rewrite the record.
        self._damaged_lsn = lsn
        raise Refused(damage_problem(lsn).text)


def _frozen_text(lsn: int) -> str:
    return (
        f"WAL replay makes no progress at {format_lsn(lsn)}: the startup process is stopped, or "
        "waits for a disk"
    )


def _next_record_is_intact(data_dir: Path, status: status_queries.PgStatus) -> bool:
    timeline = wal_timeline_at(data_dir, status.receive_lsn) or status.timeline
    with WalFiles(data_dir=data_dir, timeline=timeline, size=status.wal_segment_size) as wal:
        return bool(intact_record(wal.read, status.replay_lsn, status.wal_segment_size))


def _has_unreplayed_record(data_dir: Path, status: status_queries.PgStatus) -> bool:
    if status.receive_lsn <= status.replay_lsn:
        return False
    timeline = wal_timeline_at(data_dir, status.receive_lsn) or status.timeline
    return has_complete_record(data_dir, timeline, status.replay_lsn, status.receive_lsn)

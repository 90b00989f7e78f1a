"""Tells the guard, again and again, that no commit has waited long for a standby.

One small query is cheaper than reading the title of every backend. The guard looks at the titles
as soon as these reports stop or stand still, so a slow or dead agent leaves no commit unprotected.
"""

import asyncio
import contextlib
import math
from collections.abc import Awaitable, Callable
from typing import LiteralString

from pgregent.common.periodic.runner import Runner
from pgregent.common.periodic.work import WorkPlan
from pgregent.common.utilities.asyncio_tasks import now
from pgregent.core.errors import Refused, Unavailable
from pgregent.core.types.observation import PgState, Postgres
from pgregent.member.server.process.guard.suspension import LOOK_AFTER_S

REPORT_AFTER_S = LOOK_AFTER_S - 0.02
"""The age of the reported time at which the next report is due, shortly before the guard looks."""
SHORTEST_PAUSE_S = REPORT_AFTER_S / 3

# A wait is no older than its statement. Without track_activities, that age is unknown. So it is for
# the worker of a subscription, which nobody cancels.
_LONGEST_WAIT: LiteralString = """
SELECT coalesce(max(coalesce(abs(extract(epoch FROM clock_timestamp() - query_start))::float8,
                             'infinity')), 0)
FROM pg_stat_get_activity(NULL)
WHERE wait_event = 'SyncRep' AND NOT starts_with(backend_type, 'logical replication')
"""


class StallReports:
    """Runs while the server is a primary whose commits wait for standbys. `query` returns None if
    the server cannot be asked, and `set_settled` passes a report to the guard."""

    def __init__(
        self,
        query: Callable[[LiteralString], Awaitable[float | None]],
        set_settled: Callable[[float | None], Awaitable[None]],
        runner: Runner,
    ) -> None:
        self._query = query
        self._set_settled = set_settled
        self._is_needed = False
        self._work = runner.add(
            WorkPlan(
                name="protecting waiting commits from cancel requests",
                time_limit=math.inf,
                report_after=30.0,
            )
        )

    async def begin(self, names: str) -> None:
        """Have the guard look from now on: clients may commit before the next observation."""
        if names:
            with contextlib.suppress(Refused, Unavailable):
                await self._set_settled(now())

    def start_due_task(self, observed: Postgres) -> None:
        if observed.state in (PgState.STOPPED, PgState.ABSENT):
            self.cancel()
        elif observed.state is PgState.STANDBY:
            self._is_needed = False
        elif observed.state is PgState.PRIMARY:
            self._is_needed = bool(observed.standby_names)
            # Without names, one turn withdraws the last report, which may be an earlier agent's.
            if self._is_needed or self._work.task is None:
                self._work.start(self._report)

    def cancel(self) -> None:
        self._work.cancel()

    async def _report(self) -> None:
        while self._is_needed:
            asked_at = now()
            longest = await self._query(_LONGEST_WAIT)
            settled_at = 0.0 if longest is None else max(0.0, asked_at - longest)
            with self._work.attempt(), contextlib.suppress(Unavailable):
                await self._set_settled(settled_at)
            await asyncio.sleep(max(SHORTEST_PAUSE_S, settled_at + REPORT_AFTER_S - now()))
        with contextlib.suppress(Refused, Unavailable):
            await self._set_settled(None)

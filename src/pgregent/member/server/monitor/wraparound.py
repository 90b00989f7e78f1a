"""Monitors the age of a primary's oldest transaction ID and multixact ID. Its standbys have the
same ages."""

from pgregent.common.periodic.runner import Runner
from pgregent.common.periodic.work import WorkPlan
from pgregent.core.fitness.wraparound import OLD_ID, describe_age
from pgregent.core.types.observation import PgState, Postgres, Problem
from pgregent.core.types.problem_kinds import WRAPAROUND
from pgregent.member.server.monitor.observer import Observer
from pgregent.postgres.queries.wraparound import oldest_ids

CHECK_EVERY = 30.0
CHECK_AFTER = 1.0
"""Seconds by which the first check is put off, so that it delays no new primary's commits."""
AGE_STEP = 100_000_000
"""The age is rounded down to this, because each new text is announced."""


class WraparoundMonitor:
    """Reads pg_database on the monitoring connection."""

    def __init__(self, observer: Observer, runner: Runner) -> None:
        self._observer = observer
        self._work = runner.add(
            WorkPlan(
                name="checking the age of transaction IDs", interval=CHECK_EVERY, delay=CHECK_AFTER
            )
        )
        self.problems: tuple[Problem, ...] = ()

    def start_due_task(self, seen: Postgres) -> None:
        """Start a check, if one is due."""
        if seen.state is not PgState.PRIMARY:
            self.cancel()
        else:
            self._work.start_if_due(self._check)

    def cancel(self) -> None:
        """Cancel the check, because the server is no primary, or the agent stops."""
        self._work.cancel()
        self.problems = ()

    async def _check(self) -> None:
        async with self._observer.connection() as conn:
            found = await oldest_ids(conn)
        self.problems = tuple(
            Problem(kind=WRAPAROUND, text=describe_age(oldest, AGE_STEP))
            for oldest in found
            if oldest.age > OLD_ID
        )

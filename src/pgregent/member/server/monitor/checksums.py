"""Monitors whether the server has read pages that failed their checksums. Each member has its own
copy of a page, so elections prefer a standby without such failures."""

from typing import LiteralString

from pgregent.common.periodic.runner import Runner
from pgregent.common.periodic.work import WorkPlan
from pgregent.core.types.observation import PgState, Postgres, Problem
from pgregent.core.types.problem_kinds import CHECKSUM_FAILURE
from pgregent.member.server.monitor.observer import Observer
from pgregent.postgres.connections import sql

CHECK_EVERY = 15.0
RECHECK_AFTER = 0.5
TIMEOUT = 2.0

# The view pg_stat_database would compute all its columns for each database.
_HAS_FAILURES: LiteralString = """
SELECT coalesce(sum(pg_stat_get_db_checksum_failures(oid)), 0) > 0
FROM (SELECT oid FROM pg_database UNION ALL SELECT 0) databases
"""
_PROBLEM = Problem(kind=CHECKSUM_FAILURE, text="pages have failed their checksums")


class ChecksumMonitor:
    """`problems` outlasts a restart of the server, which may happen during an election."""

    def __init__(self, observer: Observer, runner: Runner) -> None:
        self._observer = observer
        self._work = runner.add(
            WorkPlan(name="looking for checksum failures", interval=CHECK_EVERY, delay=CHECK_EVERY)
        )
        self.problems: tuple[Problem, ...] = ()

    def start_due_task(self, seen: Postgres) -> None:
        """Start the next check, if it is due."""
        if seen.state in (PgState.PRIMARY, PgState.STANDBY):
            self._work.start_if_due(self._check)
        else:
            self.cancel()

    def cancel(self) -> None:
        """Cancel the check, because the server or the agent stops. After a repair, the next check
        comes soon, so that the operator is not told to repair the member again."""
        self._work.cancel()
        if self.problems:
            self._work.make_due(after=RECHECK_AFTER)

    async def _check(self) -> None:
        async with self._observer.connection() as conn:
            has_failures = await sql.value(conn, _HAS_FAILURES, timeout=TIMEOUT)
        self.problems = (_PROBLEM,) if has_failures else ()

"""Monitors whether this host has the locales of all databases. WAL replay does not need them, but
without its locale a database rejects every login.

The check enters none of these databases, so it holds up neither DROP DATABASE nor its replay, and
takes one login however many there are. It takes none if all have the locale of the agent's session.
"""

from collections.abc import Sequence

from pgregent.common.periodic.runner import Runner
from pgregent.common.periodic.work import WorkPlan
from pgregent.common.utilities.asyncio_tasks import now
from pgregent.core.types.observation import PgState, Postgres, Problem
from pgregent.core.types.problem_kinds import LOCALE_MISSING
from pgregent.member.server.monitor.observer import Observer
from pgregent.postgres.needs.lacks import LiveServer, find_lacks
from pgregent.postgres.needs.model import Need
from pgregent.postgres.needs.read import database_locales

LIST_EVERY = 10.0
TEST_EVERY = 60.0
"""Seconds between readings of pg_database, and between tests of the same locales."""
TIMEOUT = 2.0
MAX_LISTED = 5


class LocaleMonitor:
    """`problems` outlasts a restart of the server, which may happen during an election."""

    def __init__(self, observer: Observer, runner: Runner) -> None:
        self._observer = observer
        self._work = runner.add(
            WorkPlan(name="checking the locales", interval=LIST_EVERY, delay=LIST_EVERY / 2)
        )
        self._tested_at = float("-inf")
        self._tested: set[str] = set()
        self._missing: set[str] = set()
        self.problems: tuple[Problem, ...] = ()

    def start_due_task(self, seen: Postgres) -> None:
        """Start the next check, if it is due."""
        if seen.state not in (PgState.PRIMARY, PgState.STANDBY):
            self.cancel()
        else:
            self._work.start_if_due(self._check)

    def cancel(self) -> None:
        """Cancel the check, because the server or the agent stops."""
        self._work.cancel()
        self._tested_at = float("-inf")

    async def _check(self) -> None:
        async with self._observer.connection() as conn:
            needs = await database_locales(conn, TIMEOUT, without_own=True)
        locales = {need.name for need in needs}
        is_due = now() - self._tested_at >= TEST_EVERY
        if locales and (is_due or not locales <= self._tested):
            self._missing = await self._test(needs)
            self._tested = locales
            self._tested_at = now()
        missing = [f'"{one.name}" of {one.user}' for one in needs if one.name in self._missing]
        text = (
            f"this host lacks the locale {', '.join(missing[:MAX_LISTED])}, so logins there "
            "fail; install it, and restart PostgreSQL if this warning stays"
        )
        self.problems = (Problem(kind=LOCALE_MISSING, text=text),) if missing else ()

    async def _test(self, needs: Sequence[Need]) -> set[str]:
        """Return the missing locales. A new session is needed: a process remembers locales."""
        async with self._observer.config.local_session() as conn:
            server = await LiveServer.of(conn)
            return {need.name for need in await find_lacks(needs, server.test)}

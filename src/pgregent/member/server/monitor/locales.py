"""Monitors whether this host has the locales of all databases. WAL replay does not need them, but
without its locale a database rejects every login.

The check enters none of these databases, so it holds up neither DROP DATABASE nor its replay, and
takes one login however many there are. It takes none if all have the locale of the agent's session.
"""

from collections.abc import Collection
from typing import LiteralString

from psycopg import errors

from pgregent.common.periodic.runner import Runner
from pgregent.common.periodic.work import WorkPlan
from pgregent.common.utilities.asyncio_tasks import now
from pgregent.core.errors import Refused
from pgregent.core.types.observation import PgState, Postgres, Problem
from pgregent.core.types.problem_kinds import LOCALE_MISSING
from pgregent.member.server.monitor.observer import Observer
from pgregent.postgres.connections import sql

LIST_EVERY = 10.0
TEST_EVERY = 60.0
"""Seconds between readings of pg_database, and between tests of the same locales."""
TIMEOUT = 2.0
MAX_LISTED = 5

_NEEDED: LiteralString = """
SELECT locale, min(d.datname::text) AS database, count(DISTINCT d.oid) AS databases
FROM pg_database d, unnest(ARRAY[d.datcollate::text, d.datctype::text]) locale, pg_database own
WHERE own.datname = current_database() AND d.datallowconn AND d.datconnlimit <> -2
  AND locale NOT IN ('C', 'POSIX', own.datcollate::text, own.datctype::text)
GROUP BY locale ORDER BY locale
"""


class LocaleMonitor:
    """`problems` outlasts a restart of the server, which may happen during an election."""

    def __init__(self, observer: Observer, runner: Runner) -> None:
        self._observer = observer
        self._work = runner.add(
            WorkPlan(name="checking the locales", interval=LIST_EVERY, delay=LIST_EVERY / 2)
        )
        self._tested_at = float("-inf")
        self._is_missing: dict[str, bool] = {}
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
            rows = await sql.fetch(conn, _NEEDED, timeout=TIMEOUT)
        locales = {row["locale"] for row in rows}
        is_due = now() - self._tested_at >= TEST_EVERY
        if locales and (is_due or not locales <= self._is_missing.keys()):
            self._is_missing = await self._test(locales)
            self._tested_at = now()
        missing = [_describe(**row) for row in rows if self._is_missing[row["locale"]]]
        text = (
            f"this host lacks the locale {', '.join(missing[:MAX_LISTED])}, so logins there "
            "fail; install it, and restart PostgreSQL if this warning stays"
        )
        self.problems = (Problem(kind=LOCALE_MISSING, text=text),) if missing else ()

    async def _test(self, locales: Collection[str]) -> dict[str, bool]:
        """Return whether each is missing. A new session is needed: a process remembers locales."""
        async with self._observer.config.local_session() as conn:
            return {locale: await _is_missing(conn, locale) for locale in locales}


async def _is_missing(conn: sql.Connection, locale: str) -> bool:
    try:
        # Like a login, this calls setlocale(). lc_collate and lc_ctype cannot be set.
        query = t"SELECT set_config('lc_time', {locale}, true)"
        await sql.fetch(conn, query, timeout=TIMEOUT)
    except Refused as error:
        if isinstance(error.__cause__, errors.InvalidParameterValue):
            return True
        raise
    return False


def _describe(locale: str, database: str, databases: int) -> str:
    more = f" (and {databases - 1} more)" if databases > 1 else ""
    return f'"{locale}" of database "{database}"{more}'

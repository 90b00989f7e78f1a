"""Checks whether this host has the locales of all databases. WAL replay does not need them, but
without its locale a database rejects every login.

The check enters none of these databases, so it holds up neither DROP DATABASE nor its replay, and
takes one login however many there are. It takes none if all have the locale of the agent's session.
"""

from pgregent.common.utilities.asyncio_tasks import now
from pgregent.core.types.observation import Postgres
from pgregent.member.server.monitor.observer import Observer
from pgregent.postgres.needs.lacks import LiveServer, find_lacks
from pgregent.postgres.needs.read import database_locales

LIST_EVERY = 10.0
TEST_EVERY = 60.0
"""Seconds between readings of pg_database, and between tests of the same locales."""
TIMEOUT = 2.0
MAX_LISTED = 5


class MissingLocales:
    """Remembers its last test, which takes a login."""

    def __init__(self) -> None:
        self._postmaster: int | None = None
        self._tested_at = float("-inf")
        self._tested: set[str] = set()
        self._missing: set[str] = set()

    async def find(self, observer: Observer, _: Postgres) -> list[str]:
        """Say which locales of databases this host lacks."""
        async with observer.connection() as conn:
            needs = await database_locales(conn, TIMEOUT, without_own=True)
        locales = {need.name for need in needs}
        is_due = now() - self._tested_at >= TEST_EVERY or observer.postmaster != self._postmaster
        if locales and (is_due or not locales <= self._tested):
            # A process remembers locales, so this takes a new session.
            async with observer.config.local_session() as conn:
                lacks = await find_lacks(needs, (await LiveServer.of(conn)).test)
            self._missing = {need.name for need in lacks}
            self._tested = locales
            self._tested_at = now()
            self._postmaster = observer.postmaster
        missing = [f'"{one.name}" of {one.user}' for one in needs if one.name in self._missing]
        text = (
            f"this host lacks the locale {', '.join(missing[:MAX_LISTED])}, so logins there "
            "fail; install it, and restart PostgreSQL if this warning stays"
        )
        return [text] if missing else []

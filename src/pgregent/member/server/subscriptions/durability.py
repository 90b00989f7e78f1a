"""Raises the synchronous_commit of a synchronous cluster's subscriptions to `on`.

With PostgreSQL's default, `off`, a worker confirms changes to its publisher before a standby has
them. The publisher does not send them again after a failover.
"""

import logging
from collections.abc import Collection, Mapping

from pgregent.common.periodic.runner import Runner
from pgregent.common.periodic.work import WorkPlan
from pgregent.common.utilities.commit_levels import is_weak
from pgregent.core.backoff import Backoff
from pgregent.core.errors import Refused, Unavailable
from pgregent.core.types.observation import PgState, Postgres
from pgregent.member.server.monitor.observer import Observer
from pgregent.member.server.subscriptions.catalog import TIMEOUT, Subscription, read_subscriptions
from pgregent.postgres.connections import sql

CHECK_EVERY = 1.0
IDLE_CHECK_EVERY = 10.0
"""Seconds between checks while the server writes no WAL, and so no worker commits anything."""
CHECK_AFTER = 1.0
"""Seconds by which the first check is put off, so that it delays no new primary's commits."""
PAUSES = Backoff(first=1.0, limit=4.0)
"""They are short, because one subscription's failure must not leave the next one unprotected."""
REPORT_AFTER = 30.0

_SETTINGS: Mapping[str, str] = {
    # Workers and users queue behind a statement that waits for the subscription's lock.
    "lock_timeout": "100ms",
    # The worker would not see a change that waits for a standby, just when it matters. The worker's
    # next commit waits for this one too.
    "synchronous_commit": "local",
}

log = logging.getLogger("pgregent")


def must_be_raised(subscription: Subscription, exempt: Collection[str]) -> bool:
    """True if a synchronous cluster raises this subscription's synchronous_commit."""
    return is_weak(subscription.synchronous_commit) and subscription.name not in exempt


class SubscriptionDurability:
    """Reads pg_subscription on the monitoring connection, and opens a session only for a change."""

    def __init__(self, observer: Observer, runner: Runner) -> None:
        self._observer = observer
        plan = WorkPlan(
            name="making the subscriptions wait for the standbys",
            delay=CHECK_AFTER,
            backoff=PAUSES,
            report_after=REPORT_AFTER,
        )
        self._work = runner.add(plan)
        self._checked: object = None
        """The WAL position and the exempt names at the last check."""
        self._in_own_database: dict[Subscription, Subscription] = {}
        """Exempt subscriptions whose names the monitoring connection reads in a wrong encoding."""

    def start_due_task(self, seen: Postgres) -> None:
        """Start a check, if one is due."""
        config = self._observer.config
        if seen.state is not PgState.PRIMARY or not config.subscriptions.is_synchronous:
            self.cancel()
            return
        present = seen.position, config.subscriptions.asynchronous_subscriptions
        if self._work.is_due(IDLE_CHECK_EVERY if present == self._checked else CHECK_EVERY):
            self._checked = present
            self._work.start(self._raise_all)

    def cancel(self) -> None:
        """Cancel the check, because the server is no synchronous primary, or the agent stops."""
        self._work.cancel()
        self._in_own_database.clear()

    def _must_be_raised(self, subscription: Subscription) -> bool:
        return must_be_raised(
            subscription, self._observer.config.subscriptions.asynchronous_subscriptions
        )

    async def _raise_all(self) -> None:
        async with self._observer.connection() as conn:
            subscriptions = await read_subscriptions(conn)
        failures: list[str] = []
        for subscription in subscriptions:
            if not self._must_be_raised(self._in_own_database.get(subscription, subscription)):
                continue
            try:
                await self._raise(subscription)
            except (Refused, Unavailable) as error:
                failures.append(
                    f"a failover can lose rows of {subscription}, whose synchronous_commit could "
                    f"not be set to on: {error}"
                )
            self._work.note_progress()
        if failures:
            raise Refused(failures[0])

    async def _raise(self, listed: Subscription) -> None:
        """Raises Refused, Unavailable."""
        config = self._observer.config
        async with sql.session(
            config.local,
            config.superuser,
            timeout=TIMEOUT,
            dbname=listed.database,
            settings=_SETTINGS,
            superuser=True,
        ) as conn:
            present = {one.oid: one for one in await read_subscriptions(conn)}.get(listed.oid)
            if present is None:
                return
            if not self._must_be_raised(present):
                if present.synchronous_commit == listed.synchronous_commit:
                    self._in_own_database[listed] = present
                return
            statement = t"ALTER SUBSCRIPTION {present.name:i} SET (synchronous_commit = on)"
            await sql.fetch(conn, statement, timeout=TIMEOUT)
        log.warning(
            "raised synchronous_commit of %s from %s to on, so that a failover loses none of its "
            "rows; each of its commits now waits for a standby (see asynchronous_subscriptions)",
            present,
            present.synchronous_commit,
        )

"""Reports the subscriptions whose lag keeps growing, which fills their publishers' disks."""

from pgregent.common.periodic.runner import Runner
from pgregent.common.periodic.work import WorkPlan
from pgregent.common.utilities.asyncio_tasks import now
from pgregent.common.utilities.commit_levels import is_weak
from pgregent.core.backoff import Backoff
from pgregent.core.errors import Refused, Unavailable
from pgregent.core.types.observation import PgState, Postgres, Problem
from pgregent.core.types.problem_kinds import SUBSCRIPTION_LAG
from pgregent.member.server.monitor.observer import Observer
from pgregent.member.server.settings import SubscriptionSettings
from pgregent.member.server.subscriptions.catalog import (
    Subscription,
    read_subscriptions,
    read_workers,
)
from pgregent.member.server.subscriptions.publisher import ask_publisher
from pgregent.member.server.subscriptions.trend import Sample, Trend, with_sample

SAMPLE_EVERY = 60.0
PERIOD = 300.0
"""Seconds; see trend.py."""
REPORT_AFTER = 900.0
"""Seconds for which a publisher may be away, as for its maintenance."""


class SubscriptionLag:
    """Samples the lag of a primary's enabled subscriptions."""

    def __init__(self, observer: Observer, runner: Runner) -> None:
        self._observer = observer
        plan = WorkPlan(
            name="measuring the lag of the subscriptions",
            interval=SAMPLE_EVERY,
            delay=SAMPLE_EVERY,
            backoff=Backoff(first=SAMPLE_EVERY, limit=SAMPLE_EVERY),
            report_after=REPORT_AFTER,
        )
        self._work = runner.add(plan)
        self._trends: dict[int, Trend] = {}
        """By the subscription's OID."""
        self.problems: tuple[Problem, ...] = ()

    def start_due_task(self, seen: Postgres) -> None:
        """Start a measurement, if one is due. A slow answer of the server ends no trend."""
        if seen.state is PgState.PRIMARY:
            self._work.start_if_due(self._sample_all)
        elif seen.state is not PgState.UNKNOWN:
            self.cancel()

    def cancel(self) -> None:
        """Forget the samples, because the server is no primary, or the agent stops."""
        self._work.cancel()
        self._trends = {}
        self.problems = ()

    async def _sample_all(self) -> None:
        async with self._observer.connection() as conn:
            subscriptions = [one for one in await read_subscriptions(conn) if one.can_ask_publisher]
        self._trends = {one.oid: self._trends.get(one.oid, Trend()) for one in subscriptions}
        failures: list[str] = []
        for one in subscriptions:
            try:
                sample = await self._sample(one)
            except (Refused, Unavailable, OSError) as error:
                failures.append(f"could not ask the publisher of {one}: {error}")
            else:
                self._trends[one.oid] = with_sample(self._trends[one.oid], sample, PERIOD)
            self._work.note_progress()
        self.problems = tuple(
            _problem(one, self._trends[one.oid], self._observer.config.subscriptions)
            for one in subscriptions
            if self._trends[one.oid].is_growing
        )
        if failures:
            raise Refused(failures[0])

    async def _sample(self, subscription: Subscription) -> Sample:
        """A worker that is behind confirms nothing until it has read all that was sent, so the
        slot's position alone would hide its progress. Raises Refused, Unavailable, OSError."""
        async with self._observer.connection() as conn:
            workers = await read_workers(conn, subscription)
            database = conn.info.dbname
        positions = await ask_publisher(self._observer.config, subscription.oid, database)
        return Sample(
            at=now(),
            wal_end=positions.wal_end,
            reached_lsn=max(positions.confirmed_lsn, workers.received_lsn),
            copies=workers.copies,
        )


def _problem(subscription: Subscription, trend: Trend, settings: SubscriptionSettings) -> Problem:
    """Describe a growing lag. The text has no figures, because each new text is announced."""
    if not trend.has_advanced:
        cause = "it applies no changes; look for its errors in PostgreSQL's log, and for locks"
    elif is_weak(subscription.synchronous_commit):
        cause = "it applies changes too slowly, although its commits do not wait for a standby"
    elif settings.is_synchronous and subscription.name not in settings.asynchronous_subscriptions:
        cause = "each of its commits waits for a standby"
    else:
        cause = (
            f"its synchronous_commit is still {subscription.synchronous_commit}, which the agent "
            "does not require; lower it with ALTER SUBSCRIPTION"
        )
    text = f"{subscription} falls further and further behind its publisher: {cause}"
    return Problem(kind=SUBSCRIPTION_LAG, text=text)

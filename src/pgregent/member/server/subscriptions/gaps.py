"""Reports the subscriptions that may lack rows after a promotion without the old primary's WAL.

The register says what WAL may be missing, and the member's own catalogs which subscriptions it has.
So the report depends on nothing that the old primary has said. Reading the catalogs could delay the
promotion, which therefore only leaves a file that asks for the check.
"""

import logging
from collections.abc import Iterator, Sequence
from dataclasses import dataclass

from pgregent.common.periodic.runner import Runner
from pgregent.common.periodic.work import WorkPlan
from pgregent.common.utilities import state_files
from pgregent.common.utilities.asyncio_tasks import FileRunner
from pgregent.common.utilities.atomic_files import remove_file
from pgregent.common.utilities.commit_levels import is_weak
from pgregent.core.errors import Refused
from pgregent.core.types.missing_wal import MissingWal
from pgregent.core.types.observation import PgState, Postgres, Problem
from pgregent.core.types.problem_kinds import SUBSCRIPTION_GAP
from pgregent.member.server.monitor.observer import Observer
from pgregent.member.server.saved import incidents
from pgregent.member.server.subscriptions.catalog import Subscription, listed, read_subscriptions
from pgregent.member.server.subscriptions.origins import is_of_pglogical, named
from pgregent.postgres.queries.origins import read_origins

FILE = "subscription-check.json"
CHECK_AFTER = 1.0
"""Seconds by which the check is put off, so that it delays no new primary's commits."""
REPORT_AFTER = 30.0

SYNCHRONIZE_PGLOGICAL = (
    "DO $$ BEGIN "
    "PERFORM pglogical.alter_subscription_synchronize(sub_name) "
    "FROM pglogical.subscription WHERE sub_enabled; "
    "CREATE TEMP TABLE subscribed ON COMMIT DROP AS SELECT sub_name, sync_status, "
    "format('%I.%I', sync_nspname, sync_relname) AS name "
    "FROM pglogical.subscription JOIN pglogical.local_sync_status ON sync_subid = sub_id "
    "WHERE sub_enabled AND sync_relname IS NOT NULL; "
    "IF EXISTS (SELECT FROM subscribed "
    "JOIN pglogical.replication_set_table ON set_reloid = name::regclass) THEN "
    "RAISE 'a subscribed table is also published, so other nodes would lose its rows too'; END IF; "
    "EXECUTE (SELECT 'TRUNCATE ' || string_agg('ONLY ' || name, ', ') FROM subscribed); "
    "PERFORM pglogical.alter_subscription_resynchronize_table(sub_name, name::regclass, false) "
    "FROM subscribed WHERE sync_status <> 'i'; END $$"
)
"""The first call adds the tables that were subscribed without their data. pglogical would empty
each table by itself, which fails if a foreign key references it."""

log = logging.getLogger("pgregent")


@dataclass(frozen=True, slots=True, kw_only=True)
class DueCheck:
    """The state directory has these fields."""

    timeline: int
    """The one that the promotion begins."""
    missing: MissingWal


def gaps_after(
    due: DueCheck, member: str, subscriptions: Sequence[Subscription], origins: Sequence[str]
) -> Iterator[str]:
    """Yield the texts of the reports."""
    cause = f"{member} began timeline {due.timeline} without the old primary's last WAL"
    exposed = [
        str(one)
        for one in subscriptions
        if one.is_enabled and (due.missing is MissingWal.ANY or is_weak(one.synchronous_commit))
    ]
    if exposed:
        yield f"{cause}, so {listed(exposed)} may lack rows that the publisher does not send again"
    if others := [origin for origin in origins if not is_of_pglogical(origin)]:
        yield f"{cause}, so rows that were received with the {named(others)} may be missing"
    if of_pglogical := [origin for origin in origins if is_of_pglogical(origin)]:
        yield (
            f"{cause}, so rows that pglogical has received ({named(of_pglogical)}) may be missing. "
            "To empty the subscribed tables and copy them again, first save any rows that the "
            "provider does not have. Make sure that the dsn of the "
            "local node leads to the present primary, and run this in each database that "
            f"subscribes: {SYNCHRONIZE_PGLOGICAL}"
        )


class SubscriptionGaps:
    """A standby makes the check too, because the new primary may be replaced at once. A rehearsal
    puts it off until it becomes the replacement."""

    def __init__(self, observer: Observer, runner: Runner, files: FileRunner) -> None:
        self._observer = observer
        self._files = files
        plan = WorkPlan(
            name="checking which subscriptions a failover has affected",
            delay=CHECK_AFTER,
            report_after=REPORT_AFTER,
        )
        self._work = runner.add(plan)
        self._file = observer.config.state_dir / FILE
        self._due = state_files.load(self._file, DueCheck)

    async def note_promotion(self, timeline: int, missing: MissingWal) -> None:
        """Call this before the promotion to `timeline`. A full disk does not prevent that."""
        if missing is MissingWal.NONE:
            return
        self._work.cancel()
        earlier = self._due.missing if self._due else MissingWal.NONE
        self._due = DueCheck(timeline=timeline, missing=max(missing, earlier))
        try:
            await self._files(state_files.save, self._file, self._due)
        except Refused as error:
            log.warning("could not record that the subscriptions have to be checked: %s", error)

    async def forget(self) -> None:
        """Make no check, because it is done, or the promotion was undone. Raises Refused."""
        await self._files(remove_file, self._file)
        self._due = None

    def start_due_task(self, seen: Postgres) -> None:
        """Start the check once the server has reached the new timeline."""
        if self._due is None or self._observer.config.rehearsal is not None:
            return
        answers = seen.state in (PgState.PRIMARY, PgState.STANDBY)
        if answers and seen.position and seen.position.timeline >= self._due.timeline:
            self._work.start_if_due(self._check, self._due)

    def cancel(self) -> None:
        """Cancel the check, because the agent stops."""
        self._work.cancel()

    async def _check(self, due: DueCheck) -> None:
        config = self._observer.config
        async with self._observer.connection() as conn:
            subscriptions = await read_subscriptions(conn)
            origins = await read_origins(conn)
        for text in gaps_after(due, config.name, subscriptions, origins):
            problem = Problem(kind=SUBSCRIPTION_GAP, text=text)
            await self._files(incidents.add, config.state_dir, problem)
            if problem not in await self._files(incidents.current, config.state_dir):
                raise Refused(f"could not record that {text}")
        await self.forget()

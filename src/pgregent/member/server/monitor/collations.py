"""Reads the versions of the libraries by which the server sorts text, and finds the collations for
which the data records other ones. core/fitness/collations.py judges the result."""

import asyncio
from collections.abc import Callable
from dataclasses import replace

from pgregent.common.periodic.runner import Runner
from pgregent.common.periodic.work import WorkPlan
from pgregent.common.ports.time_limits import time_limit
from pgregent.common.utilities.asyncio_tasks import now
from pgregent.core.types.observation import Collations, Mismatch, PgState, Postgres
from pgregent.member.server.monitor.observer import Observer
from pgregent.postgres.collations import in_use
from pgregent.postgres.collations.model import Collation
from pgregent.postgres.queries import databases
from pgregent.postgres.queries.guest import Guest

VERSIONS_WITHIN = 0.1
"""Seconds for which a standby's first observation waits for the versions, so that it gets no
readers before they are known."""
SURVEY_EVERY = 5.0
CONFIRM_EVERY = 60.0
"""Seconds between surveys while WAL arrives, which may create the first index of a collation; and
once a mismatch is known."""
SURVEY_SHARE = 0.02
"""With many databases, the surveys are so far apart that they take this part of the time."""
TIMEOUT = 30.0


class CollationMonitor:
    """`found` outlasts the server, which may restart during an election. The databases are visited
    only on a standby, and while `has_other_libraries` says that the members differ."""

    def __init__(
        self, observer: Observer, runner: Runner, has_other_libraries: Callable[[], bool]
    ) -> None:
        self._observer = observer
        self._has_other_libraries = has_other_libraries
        self._reading = runner.add(WorkPlan(name="reading the collation versions"))
        self._surveying = runner.add(WorkPlan(name="checking the collations of the databases"))
        self._postmaster: int | None = None
        """The process whose versions are known. It keeps its libraries for as long as it runs."""
        self._interval = SURVEY_EVERY
        self._surveyed_lsn: int | None = None
        """How far replay had come at the last survey, if that has reached all databases."""
        self._misordered: dict[str, list[Collation]] = {}
        self.found = Collations()

    async def start_due_tasks(self, seen: Postgres) -> None:
        """Start the checks that are due."""
        if seen.state not in (PgState.PRIMARY, PgState.STANDBY):
            self.cancel()
        elif seen.login_error or not seen.queried_at:
            pass  # A login that hangs could hold up a promotion.
        elif self._postmaster != self._observer.postmaster:
            is_first = not (self._reading.is_running or self._reading.has_failed)
            self._reading.start(self._read_versions)
            if is_first and seen.state is PgState.STANDBY and (task := self._reading.task):
                await asyncio.wait({task}, timeout=time_limit(VERSIONS_WITHIN))
        elif seen.state is PgState.STANDBY and self._has_other_libraries():
            if seen.replay_lsn != self._surveyed_lsn and self._surveying.is_due(self._interval):
                self._surveying.start(self._survey, seen.replay_lsn)
        else:
            self._surveying.cancel()
            if self.found.mismatches is not None:
                self._forget_survey()

    def cancel(self) -> None:
        """Cancel the checks, because the server or the agent stops."""
        self._reading.cancel()
        self._surveying.cancel()
        if self._observer.postmaster is None:
            self._postmaster = None

    def _forget_survey(self) -> None:
        self._misordered = {}
        self._surveyed_lsn = None
        self.found = replace(self.found, mismatches=None)

    async def _read_versions(self) -> None:
        postmaster = self._observer.postmaster
        async with self._observer.connection() as conn:
            versions = await in_use.library_versions(conn)
        self._surveying.cancel()
        if versions != self.found.versions:
            self._forget_survey()
        self.found = replace(self.found, versions=versions)
        self._postmaster = postmaster

    async def _survey(self, replay_lsn: int) -> None:
        began = now()
        is_complete = True
        config = self._observer.config
        misordered: dict[str, list[Collation]] = {}
        async with config.local_session() as watcher:
            defaults = await in_use.changed_defaults(watcher, TIMEOUT)
            guest = Guest(
                instance=config,
                watcher=watcher,
                settings={"lock_timeout": "1s"},
                timeout=TIMEOUT,
            )
            listed = await databases.open_databases(watcher, TIMEOUT)
            async for database, result in databases.visit(
                (one for one in listed if not one.is_template),
                lambda one: guest.visit(one.oid),
                lambda conn, _: in_use.misordered(conn, TIMEOUT),
            ):
                name = database.name
                if not isinstance(result, databases.Failure):
                    misordered[name] = result
                elif watcher.closed:
                    raise result.error
                else:
                    # `doctor` reports a database that stays closed to the agent.
                    is_complete = False
                    assumed = [one for one in defaults if one.database == name]
                    misordered[name] = self._misordered.get(name, assumed)
                self._surveying.note_progress()
        self._misordered = misordered
        self._surveyed_lsn = replay_lsn if is_complete else None
        self.found = replace(self.found, mismatches=_mismatches(misordered))
        usual = CONFIRM_EVERY if self.found.mismatches else SURVEY_EVERY
        self._interval = max(usual, (now() - began) / SURVEY_SHARE)


def _mismatches(misordered: dict[str, list[Collation]]) -> tuple[Mismatch, ...]:
    """Return the first collation with each version."""
    found: dict[str, Mismatch] = {}
    for collations in misordered.values():
        for one in collations:
            version = in_use.version_label(one.definition.provider, one.actual)
            text = f"the {one} has version {one.actual or 'none'} here, instead of {one.recorded}"
            found.setdefault(version, Mismatch(version=version, text=text))
    return tuple(found.values())

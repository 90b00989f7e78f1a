"""Logs in to each database, and checks its libraries, collations and indexes."""

import asyncio
import random
import time
from collections import defaultdict, deque
from collections.abc import Iterable, Iterator

from pgregent.common.ports.time_limits import time_limit
from pgregent.common.ports.unchecked import Unchecked
from pgregent.member.health.findings import format_list
from pgregent.operations.doctor.probe_results import Databases
from pgregent.operations.doctor.probes import TIMEOUT_S
from pgregent.operations.doctor.probes.collations import Collations, has_other_libraries
from pgregent.operations.doctor.probes.invalid_indexes import invalid_indexes
from pgregent.operations.doctor.probes.rotation import Rotation
from pgregent.postgres.collations import stale
from pgregent.postgres.connections import sql
from pgregent.postgres.instance import Instance
from pgregent.postgres.needs import read
from pgregent.postgres.needs.lacks import LiveServer, find_lacks
from pgregent.postgres.needs.model import Kind, Need, Source
from pgregent.postgres.needs.settings import PRELOAD
from pgregent.postgres.queries.databases import Database, Failure, Session, open_databases, visit
from pgregent.postgres.queries.guest import GaveWay, Guest, Obstacle

BUDGET_S = 10.0
"""Seconds after which no further database is visited."""
_PAUSE_S = 0.1
"""Seconds to wait after giving way to a command."""


async def visit_databases(
    instance: Instance, unchecked: list[Unchecked], rotation: Rotation, *, is_regular: bool
) -> Databases:
    """Visit one database at a time in the rotation's order, for at most BUDGET_S, so that repeated
    runs reach all of them. The regular probes visit only those that the rotation chooses. Raises
    Refused, Unavailable."""
    budget = time_limit(BUDGET_S)
    until = time.monotonic() + budget
    async with instance.local_session() as conn:
        visits = _Visits(instance, conn, await LiveServer.of(conn))
        await visits.check_shared(conn)
        chosen, suspects = await _choose(conn, rotation, is_regular=is_regular)
        waiting = deque(chosen)
        postponed: set[str] = set()

        def in_time() -> Iterator[Database]:
            while waiting and time.monotonic() < until:
                yield waiting.popleft()

        before = visits.faults
        async for one, failure in visit(in_time(), visits.enter, visits.examine, timeout=TIMEOUT_S):
            if failure is not None and _has_given_way(failure):
                postponed.add(one.name)
                waiting.append(one)
                await asyncio.sleep(_PAUSE_S)
            else:
                if failure is not None:
                    visits.note_failure(one.name, failure)
                rotation.record_visit(one.name, is_faulty=visits.faults > before)
            before = visits.faults
        late = f"not reached within {budget:g} s"
        for_later: list[str] = []
        for name in (one.name for one in waiting):
            if name in postponed:
                visits.skipped["another command keeps it locked"].append(name)
            elif not is_regular:
                is_urgent = rotation.is_urgent(name, suspects)
                (visits.skipped[late] if is_urgent else for_later).append(name)
        remaining = {one.name for one in await open_databases(conn, TIMEOUT_S)}
    for why, names in visits.skipped.items():
        if what := _named(remaining.intersection(names)):
            unchecked.append(Unchecked(what=what, why=why))
    if what := _named(remaining.intersection(for_later)):
        why = f"{late}; the next run begins there"
        unchecked.append(Unchecked(what=what, why=why, is_postponed=True))
    errors = {name: error for name, error in sorted(visits.errors.items()) if name in remaining}
    return Databases(
        login_errors=errors,
        missing_libraries=visits.missing,
        changed_collations=tuple(sorted(set(visits.collations.changed))),
        misordered=tuple(sorted(set(visits.collations.misordered))),
        unusable_collations=tuple(sorted(set(visits.collations.unusable))),
        stale_indexes=tuple(sorted(set(visits.collations.stale))),
        unversioned=tuple(sorted(set(visits.collations.unversioned))),
        invalid_indexes=tuple(sorted(set(visits.invalid_indexes))),
    )


def _has_given_way(failure: Failure) -> bool:
    """Whether the visit has given way to a command, and should be repeated."""
    error = failure.error
    return isinstance(error, GaveWay) and error.obstacle in (Obstacle.CHANGING, Obstacle.BLOCKING)


def _named(databases: set[str]) -> str:
    quoted = [f'"{name}"' for name in sorted(databases)]
    return f"database {format_list(quoted)}" if quoted else ""


async def _choose(
    conn: sql.Connection, rotation: Rotation, *, is_regular: bool
) -> tuple[list[Database], set[str]]:
    """Return the databases to visit, and the names of those whose indexes may be wrong. A
    session in a template would hold up CREATE DATABASE, so one is visited only if it has had stale
    indexes. The regular probes take a connection from a database's limit only for such a suspect.
    """
    recorded = await stale.recorded_databases(conn, TIMEOUT_S)
    listed = await open_databases(conn, TIMEOUT_S)
    random.shuffle(listed)
    rows = {one.name: one for one in listed}
    usual = (one.name for one in listed if not one.is_template)
    names = [name for name in dict.fromkeys((*recorded, *usual)) if name in rows]
    suspects = set(names if await has_other_libraries(conn) else recorded)
    rotation.keep_only(set(names))
    if is_regular:
        names = [name for name in names if name in suspects or not rows[name].is_limited]
    names = (rotation.choose if is_regular else rotation.order)(names, suspects)
    return [rows[name] for name in names], suspects


async def later_libraries(conn: sql.Connection) -> list[Need]:
    """Return the libraries that sessions and the archiver load. Other probes cover those of the
    server's start, and those of slots."""
    return [
        one
        for one in (await read.read_shared(conn, TIMEOUT_S)).items
        if one.kind is Kind.LIBRARY and one.source is not Source.SLOT and one.user != PRELOAD
    ]


class _Visits:
    def __init__(self, instance: Instance, conn: sql.Connection, server: LiveServer) -> None:
        self._guest = Guest(
            instance=instance,
            watcher=conn,
            settings={"lock_timeout": "1s", "statement_timeout": f"{time_limit(TIMEOUT_S):g}s"},
            timeout=2 * TIMEOUT_S,
        )
        self._server = server
        self.errors: dict[str, str] = {}
        self.missing: dict[str, str] = {}
        self.collations = Collations()
        self.invalid_indexes: list[str] = []
        self.skipped = defaultdict[str, list[str]](list)

    @property
    def faults(self) -> int:
        """A number that grows with each finding."""
        found = (self.errors, self.missing, self.invalid_indexes, *self.skipped.values())
        return sum(map(len, found)) + self.collations.faults

    async def check_shared(self, conn: sql.Connection) -> None:
        """Check what a superuser's login does not show: templates, and other roles' defaults."""
        await self.collations.check_defaults(conn)
        await self._note_lacks(await later_libraries(conn))

    async def _note_lacks(self, needs: Iterable[Need]) -> None:
        for need in await find_lacks(needs, self._server.test):
            self.missing.setdefault(need.name, need.user)

    def enter(self, database: Database) -> Session:
        return self._guest.visit(database.oid)

    async def examine(self, conn: sql.Connection, database: Database) -> None:
        await self._note_lacks(await read.function_libraries(conn, database.name, TIMEOUT_S))
        await self.collations.check_database(conn, database.name)
        self.invalid_indexes += await invalid_indexes(conn, database.name)

    def note_failure(self, name: str, failure: Failure) -> None:
        """Record a failed login as a fault of the database, and any other failure as a gap."""
        error = failure.error
        if isinstance(error, GaveWay):
            if error.obstacle is not Obstacle.GONE:
                self.skipped[str(error)].append(name)
        elif failure.has_logged_in or self._guest.watcher.closed:
            self.skipped[str(error)].append(name)
        elif "pg_hba.conf" in str(error):
            self.skipped["pg_hba.conf does not admit the superuser there"].append(name)
        else:
            self.errors[name] = sql.server_message(error)

"""Logs in to each database, and checks its libraries, collations and indexes."""

import asyncio
import time
from collections import defaultdict, deque
from typing import LiteralString

from pgregent.common.ports.time_limits import time_limit
from pgregent.common.ports.unchecked import Unchecked
from pgregent.core.errors import Refused, Unavailable
from pgregent.member.health.findings import format_list
from pgregent.member.server.queries.guest import GaveWay, Guest, Obstacle
from pgregent.member.server.server_config import ServerConfig
from pgregent.operations.doctor.probe_results import Databases
from pgregent.operations.doctor.probes.catalog import defaults_of
from pgregent.operations.doctor.probes.collations import Collations, has_other_libraries
from pgregent.operations.doctor.probes.invalid_indexes import invalid_indexes
from pgregent.operations.doctor.probes.libraries import TIMEOUT_S, Libraries, split_list
from pgregent.operations.doctor.probes.rotation import Rotation
from pgregent.postgres.collations import stale
from pgregent.postgres.connections import sql

BUDGET_S = 10.0
"""Seconds after which no further database is visited."""
_PAUSE_S = 0.1
"""Seconds to wait after giving way to a command."""

# A limit of -2 marks a half-dropped database.
_DATABASES: LiteralString = """
SELECT datname AS name, oid::int8, datistemplate AS is_template, datconnlimit >= 0 AS is_limited
FROM pg_database WHERE datallowconn AND datconnlimit <> -2 ORDER BY random()
"""
FUNCTION_LIBRARIES: LiteralString = """
SELECT DISTINCT probin AS name FROM pg_proc WHERE oid >= 16384 AND prolang = 13 LIMIT 1000
"""
_PRELOADED = ("session_preload_libraries", "local_preload_libraries")


async def visit_databases(
    config: ServerConfig, unchecked: list[Unchecked], rotation: Rotation, *, is_regular: bool
) -> Databases:
    """Visit one database at a time in the rotation's order, for at most BUDGET_S, so that repeated
    runs reach all of them. The regular probes visit only those that the rotation chooses. Raises
    Refused, Unavailable."""
    budget = time_limit(BUDGET_S)
    until = time.monotonic() + budget
    async with config.local_session() as conn:
        visits = _Visits(config, conn, await Libraries.of(conn))
        await visits.check_shared(conn)
        chosen, suspects = await _choose(conn, rotation, is_regular=is_regular)
        waiting = deque(chosen.items())
        postponed: set[str] = set()
        while waiting and time.monotonic() < until:
            name, oid = waiting.popleft()
            before = visits.faults
            if not await visits.visit(name, oid):
                postponed.add(name)
                waiting.append((name, oid))
                await asyncio.sleep(_PAUSE_S)
            else:
                rotation.record_visit(name, is_faulty=visits.faults > before)
        late = f"not reached within {budget:g} s"
        for_later: list[str] = []
        for name, _ in waiting:
            if name in postponed:
                visits.skipped["another command keeps it locked"].append(name)
            elif not is_regular:
                is_urgent = rotation.is_urgent(name, suspects)
                (visits.skipped[late] if is_urgent else for_later).append(name)
        remaining = {row["name"] for row in await sql.fetch(conn, _DATABASES, timeout=TIMEOUT_S)}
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


def _named(databases: set[str]) -> str:
    quoted = [f'"{name}"' for name in sorted(databases)]
    return f"database {format_list(quoted)}" if quoted else ""


async def _choose(
    conn: sql.Connection, rotation: Rotation, *, is_regular: bool
) -> tuple[dict[str, int], set[str]]:
    """Return the OIDs of the databases to visit, by name, and those whose indexes may be wrong. A
    session in a template would hold up CREATE DATABASE, so one is visited only if it has had stale
    indexes. The regular probes take a connection from a database's limit only for such a suspect.
    """
    recorded = await stale.recorded_databases(conn, TIMEOUT_S)
    rows = {row["name"]: row for row in await sql.fetch(conn, _DATABASES, timeout=TIMEOUT_S)}
    usual = (name for name, row in rows.items() if not row["is_template"])
    names = [name for name in dict.fromkeys((*recorded, *usual)) if name in rows]
    suspects = set(names if await has_other_libraries(conn) else recorded)
    rotation.keep_only(set(names))
    if is_regular:
        names = [name for name in names if name in suspects or not rows[name]["is_limited"]]
    names = (rotation.choose if is_regular else rotation.order)(names, suspects)
    return {name: rows[name]["oid"] for name in names}, suspects


async def configured_libraries(conn: sql.Connection) -> dict[str, str]:
    """Return the libraries that roles, databases and the archiver load, each with one user."""
    found: dict[str, str] = {}
    for key in _PRELOADED:
        for row in await sql.fetch(conn, defaults_of(key), timeout=TIMEOUT_S):
            user = f'role "{row["role"]}"' if row["role"] else f'database "{row["database"]}"'
            for name in split_list(row["value"]):
                in_plugins = key.startswith("local") and "/" not in name
                library = f"$libdir/plugins/{name}" if in_plugins else name
                found.setdefault(library, f"{key} of {user}")
    query = "SELECT setting FROM pg_settings WHERE name = 'archive_library' AND setting <> ''"
    if library := await sql.value(conn, query, timeout=TIMEOUT_S):
        found.setdefault(library, "archive_library")
    return found


class _Visits:
    def __init__(self, config: ServerConfig, conn: sql.Connection, libraries: Libraries) -> None:
        self._guest = Guest(
            config=config,
            watcher=conn,
            settings={"lock_timeout": "1s", "statement_timeout": f"{time_limit(TIMEOUT_S):g}s"},
            timeout=2 * TIMEOUT_S,
        )
        self._libraries = libraries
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
        for library, user in (await configured_libraries(conn)).items():
            await self._need(library, user)

    async def _need(self, library: str, user: str) -> None:
        if not await self._libraries.has(library):
            self.missing.setdefault(library, user)

    async def visit(self, name: str, oid: int) -> bool:
        """Return False if the visit has given way to a command, and should be repeated."""
        has_logged_in = False
        limit = time_limit(TIMEOUT_S)
        try:
            async with asyncio.timeout(limit), self._guest.visit(oid) as conn:
                has_logged_in = True
                await self._examine(conn, name)
        except GaveWay as gave_way:
            if gave_way.obstacle in (Obstacle.CHANGING, Obstacle.BLOCKING):
                return False
            if gave_way.obstacle is not Obstacle.GONE:
                self.skipped[str(gave_way)].append(name)
        except TimeoutError:
            self.skipped[f"no answer within {limit:g} s"].append(name)
        except (Refused, Unavailable) as error:
            if has_logged_in or self._guest.watcher.closed:
                self.skipped[str(error)].append(name)
            elif "pg_hba.conf" in str(error):
                self.skipped["pg_hba.conf does not admit the superuser there"].append(name)
            else:
                self.errors[name] = sql.server_message(error)
        return True

    async def _examine(self, conn: sql.Connection, database: str) -> None:
        for row in await sql.fetch(conn, FUNCTION_LIBRARIES, timeout=TIMEOUT_S):
            await self._need(row["name"], f'functions in database "{database}"')
        await self.collations.check_database(conn, database)
        self.invalid_indexes += await invalid_indexes(conn, database)

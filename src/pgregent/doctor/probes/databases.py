"""Logs in to each database, and checks the libraries and the collations that it needs."""

import asyncio
import time
from collections import defaultdict
from typing import LiteralString

from pgregent.adapters.postgres import sql
from pgregent.adapters.postgres.collations import stale
from pgregent.adapters.postgres.server_config import ServerConfig
from pgregent.adapters.postgres.text_loaders import REPLACEMENT
from pgregent.core.errors import Refused, Unavailable
from pgregent.doctor.findings import format_list
from pgregent.doctor.probe_results import Databases
from pgregent.doctor.probes.catalog import DEFAULTS
from pgregent.doctor.probes.collations import Collations, has_other_libraries
from pgregent.doctor.probes.libraries import TIMEOUT_S, Libraries, split_list
from pgregent.doctor.probes.rotation import Rotation
from pgregent.ports.time_limits import time_limit
from pgregent.ports.unchecked import Unchecked

BUDGET_S = 10.0
"""Seconds after which no further database is visited."""

# A session in a template would hold up CREATE DATABASE. A limit of -2 marks a half-dropped one.
_NAMES: LiteralString = """
SELECT datname AS name FROM pg_database
WHERE datallowconn AND NOT datistemplate AND datconnlimit <> -2 ORDER BY random()
"""
FUNCTION_LIBRARIES: LiteralString = """
SELECT DISTINCT probin AS name FROM pg_proc WHERE oid >= 16384 AND prolang = 13 LIMIT 1000
"""
_PRELOADED = ("session_preload_libraries", "local_preload_libraries")


async def visit_databases(
    config: ServerConfig, unchecked: list[Unchecked], rotation: Rotation | None = None
) -> Databases:
    """Visit one database at a time, for at most BUDGET_S. Those with stale indexes come first, and
    the order is otherwise random, so that repeated runs reach all of them. With a `rotation`, visit
    only those that it chooses, and leave the others to later runs. Raises Refused, Unavailable."""
    budget = time_limit(BUDGET_S)
    until = time.monotonic() + budget
    async with config.local_session() as conn:
        visits = _Visits(config, await Libraries.of(conn))
        await visits.check_shared(conn)
        names, recorded = await _names(conn)
        if rotation:
            suspects = names if await has_other_libraries(conn) else recorded
            names = rotation.choose(names, set(suspects))
        for name in names:
            if time.monotonic() < until:
                before = visits.faults
                await visits.visit(name)
                if rotation:
                    rotation.record_visit(name, is_faulty=visits.faults > before)
            elif not rotation:
                visits.skipped[f"not reached within {budget:g} s"].append(name)
        remaining = set((await _names(conn))[0])
    for why, names in visits.skipped.items():
        if quoted := [f'"{name}"' for name in sorted(names) if name in remaining]:
            unchecked.append(Unchecked(what=f"database {format_list(quoted)}", why=why))
    errors = {name: error for name, error in sorted(visits.errors.items()) if name in remaining}
    return Databases(
        login_errors=errors,
        missing_libraries=visits.missing,
        changed_collations=tuple(sorted(visits.collations.changed)),
        unusable_collations=tuple(sorted(visits.collations.unusable)),
        stale_indexes=tuple(sorted(visits.collations.stale)),
        unversioned=tuple(sorted(visits.collations.unversioned)),
    )


async def _names(conn: sql.Connection) -> tuple[list[str], list[str]]:
    """Return the databases to visit, and those of them that have had stale indexes. The latter
    include templates."""
    recorded = await stale.recorded_databases(conn, TIMEOUT_S)
    usual = (row["name"] for row in await sql.fetch(conn, _NAMES, timeout=TIMEOUT_S))
    return list(dict.fromkeys((*recorded, *usual))), recorded


async def configured_libraries(conn: sql.Connection) -> dict[str, str]:
    """Return the libraries that roles, databases and the archiver load, each with one user."""
    found: dict[str, str] = {}
    for key in _PRELOADED:
        for row in await sql.fetch(conn, DEFAULTS, (key,), timeout=TIMEOUT_S):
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
    def __init__(self, config: ServerConfig, libraries: Libraries) -> None:
        self._config = config
        self._libraries = libraries
        self.errors: dict[str, str] = {}
        self.missing: dict[str, str] = {}
        self.collations = Collations()
        self.skipped = defaultdict[str, list[str]](list)

    @property
    def faults(self) -> int:
        """A number that grows with each finding."""
        found = (self.errors, self.missing, *self.skipped.values())
        return sum(map(len, found)) + self.collations.faults

    async def check_shared(self, conn: sql.Connection) -> None:
        """Check what a superuser's login does not show: templates, and other roles' defaults."""
        await self.collations.check_defaults(conn)
        for library, user in (await configured_libraries(conn)).items():
            await self._need(library, user)

    async def _need(self, library: str, user: str) -> None:
        if not await self._libraries.has(library):
            self.missing.setdefault(library, user)

    async def visit(self, name: str) -> None:
        if REPLACEMENT in name:
            self.skipped["its name is not in UTF-8"].append(name)
            return
        config = self._config
        conn = None
        limit = time_limit(TIMEOUT_S)
        try:
            async with asyncio.timeout(limit):
                conn = await sql.connect(
                    config.local,
                    config.superuser,
                    timeout=2 * TIMEOUT_S,
                    dbname=name,
                    settings={"lock_timeout": "1s", "statement_timeout": f"{limit:g}s"},
                    superuser=True,
                )
                await self._examine(conn, name)
        except TimeoutError:
            self.skipped[f"no answer within {limit:g} s"].append(name)
        except (Refused, Unavailable) as error:
            if conn is not None:
                self.skipped[str(error)].append(name)
            elif "pg_hba.conf" in str(error):
                self.skipped["pg_hba.conf does not admit the superuser there"].append(name)
            else:
                self.errors[name] = sql.server_message(error)
        finally:
            await sql.close(conn)

    async def _examine(self, conn: sql.Connection, database: str) -> None:
        for row in await sql.fetch(conn, FUNCTION_LIBRARIES, timeout=TIMEOUT_S):
            await self._need(row["name"], f'functions in database "{database}"')
        await self.collations.check_database(conn, database)

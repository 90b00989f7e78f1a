"""Reads from a running server what its cluster needs of an image. It writes nothing."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from typing import LiteralString

from psycopg.sql import SQL

from pgregent.core.errors import Refused, Unavailable
from pgregent.operations.doctor.probe_results import CROWDED
from pgregent.operations.doctor.probes.databases import FUNCTION_LIBRARIES, configured_libraries
from pgregent.operations.doctor.probes.libraries import Libraries
from pgregent.operations.upgrade.steps import facts
from pgregent.postgres.collations import computed
from pgregent.postgres.collations.in_use import OpenSession, collations_in_use
from pgregent.postgres.collations.model import LIBC, Affected, Collation
from pgregent.postgres.connections import sql
from pgregent.postgres.programs.installation import Version
from pgregent.setup.kubernetes.image_check.obstacles import (
    LIBRARY_PATH,
    LOADING,
    LibraryUse,
    named_in,
)

_PARAMETERS = [*LOADING, LIBRARY_PATH, facts.PLUGINS]
_ALTERED = t"""
SELECT lower(name) AS name, setting FROM pg_file_settings
WHERE lower(name) = ANY({_PARAMETERS}) AND sourcefile LIKE '%/postgresql.auto.conf'
ORDER BY seqno
"""
_IN_FORCE = t"SELECT name, setting FROM pg_settings WHERE name = ANY({_PARAMETERS})"
_DATABASES: LiteralString = (
    "SELECT datname FROM pg_database WHERE datallowconn AND datconnlimit <> -2 ORDER BY 1"
)


@dataclass(frozen=True, slots=True, kw_only=True)
class Needs:
    major: int
    version: int
    """The running server's server_version_num."""
    cluster: facts.Cluster
    libraries: LibraryUse
    slots: Sequence[facts.Slot]
    """The logical slots."""
    collations: Sequence[Collation]
    """Those that work on the running server."""
    affected: Sequence[Affected]
    """What the image's minor release reads differently."""
    skipped: Mapping[str, str]
    """The databases that could not be read, each with the reason."""


async def read_needs(open_session: OpenSession, offered: Sequence[Version] = ()) -> Needs:
    """Read every database. `offered` are the image's versions. Raises Refused, Unavailable."""
    affected: list[Affected] = []
    of_functions: dict[str, str] = {}
    collations: list[Collation] = []
    skipped: dict[str, str] = {}
    async with open_session("") as conn:
        old = computed.version_of(conn.info.server_version)
        new = next((version for version in offered if version.major == old.major), old)
        for name in await facts.rows(conn, _DATABASES):
            try:
                async with open_session(name) as own:
                    for library in await facts.rows(own, FUNCTION_LIBRARIES):
                        of_functions.setdefault(library, f'functions in database "{name}"')
                    collations += [c for c in await collations_in_use(own) if await _works(own, c)]
                affected += await computed.survey(open_session, [name], old=old, new=new)
            except (Refused, Unavailable) as error:
                if not _is_fault_of_database(error):
                    raise
                skipped[name] = sql.server_message(error)
        slots = [slot for slot in await facts.slots(conn) if slot.plugin]
        # This comes last, so that it fails if the databases were skipped because the server stops.
        return Needs(
            major=sql.major_of(conn),
            version=conn.info.server_version,
            cluster=await facts.cluster(conn),
            libraries=await _read_libraries(conn, of_functions, slots),
            slots=slots,
            collations=collations,
            affected=affected,
            skipped=skipped,
        )


def _is_fault_of_database(error: Refused | Unavailable) -> bool:
    return isinstance(error, Refused) or ("FATAL:" in str(error) and not CROWDED.search(str(error)))


async def _works(conn: sql.Connection, collation: Collation) -> bool:
    """Whether the collation can sort. The C library reports a version also for a missing locale."""
    if not collation.name or collation.definition.provider != LIBC:
        return True
    name = SQL(collation.name)  # pyright: ignore[reportArgumentType]  # The server has quoted it.
    try:
        await sql.fetch(conn, t"SELECT 'a' < 'b' COLLATE {name:q}", timeout=facts.TIMEOUT_S)
    except Refused:
        return False
    return True


async def _read_libraries(
    conn: sql.Connection, of_functions: Mapping[str, str], slots: Sequence[facts.Slot]
) -> LibraryUse:
    async def settings(query: sql.Query) -> dict[str, str]:
        rows = await sql.fetch(conn, query, timeout=facts.TIMEOUT_S)
        return {row["name"]: row["setting"] for row in rows}

    stored = {
        n: user for n, user in (await configured_libraries(conn)).items() if user not in LOADING
    }
    for slot in slots:
        stored.setdefault(slot.plugin, f'the slot "{slot.name}"')
    installed = await Libraries.of(conn)
    use = LibraryUse(
        libdir=installed.libdir,
        parameters=await settings(_IN_FORCE),
        altered=await settings(_ALTERED),
        stored=stored,
        of_functions=of_functions,
    )
    names = {*named_in(use.parameters), *stored, *of_functions}
    return replace(use, missing={name for name in names if not await installed.has(name)})

"""Reads from a running server what its data needs of a host. It writes nothing, so a standby can
answer too. All functions raise Refused, Unavailable."""

from dataclasses import replace
from typing import LiteralString

from pgregent.core.errors import Refused, Unavailable
from pgregent.postgres.collations import computed, in_use, release_changes
from pgregent.postgres.collations.model import LIBC, Affected, Collation
from pgregent.postgres.connections import sql
from pgregent.postgres.needs import settings
from pgregent.postgres.needs.model import Kind, Need, Needs, Source, Space
from pgregent.postgres.programs.installation import Version
from pgregent.postgres.queries import databases
from pgregent.postgres.queries.databases import IS_OPEN, Database, Failure, OpenSession
from pgregent.postgres.queries.defaults import SERVER_VALUE, read_defaults

TIMEOUT_S = 60.0
_SIZES_S = 300.0
_SETTINGS = t"""
SELECT jsonb_object_agg(name, {SERVER_VALUE:q}) FROM pg_settings s
WHERE name = ANY({list(settings.PARAMETERS)})
"""
_PLUGINS: LiteralString = """
SELECT slot_name, plugin FROM pg_replication_slots WHERE plugin IS NOT NULL AND NOT temporary
ORDER BY 1
"""
_FUNCTIONS: LiteralString = """
SELECT DISTINCT probin FROM pg_proc WHERE oid >= 16384 AND prolang = 13 AND probin IS NOT NULL
ORDER BY 1
"""
_EXTENSIONS: LiteralString = "SELECT extname, extversion FROM pg_extension ORDER BY 1"
_SPACES: LiteralString = """
SELECT pg_tablespace_location(oid) AS directory, sum(pg_tablespace_size(oid))::int8 AS size
FROM pg_tablespace GROUP BY 1 ORDER BY 1
"""


async def read_needs(
    open_session: OpenSession, new: Version | None = None, *, is_for_copy: bool = False
) -> Needs:
    """Return what the server and all its databases need, except the space. With `new`, also find
    what that version of PostgreSQL would read differently. `is_for_copy` leaves `collations` empty.
    It holds one session at a time, because a busy server has few to spare."""
    items: list[Need] = []
    collations: list[Collation] = []
    affected: list[Affected] = []
    skipped: dict[str, Refused | Unavailable] = {}

    async def read(conn: sql.Connection, database: Database) -> None:
        # A copy needs only the locales. The search for the indexes is slow in a large schema, and
        # fails in a SQL_ASCII database if one has a name that is not in UTF-8.
        used = await in_use.collations_in_use(conn, with_objects=not is_for_copy)
        collations.extend(() if is_for_copy else used)
        items.extend(await function_libraries(conn, database.name, TIMEOUT_S))
        items.extend(await _extensions(conn, database.name))
        items.extend(need for one in used for need in locales_of(one))
        old = computed.version_of(conn.info.server_version)
        if new and release_changes.between(old, new):
            affected.extend(filter(None, [await computed.affected(conn, old=old, new=new)]))

    async with open_session("") as conn:
        listed = await databases.open_databases(conn, TIMEOUT_S)
    async for one, result in databases.visit(listed, lambda d: open_session(d.name), read):
        if isinstance(result, Failure):
            skipped[one.name] = result.error
    # This comes last, so that it fails if the databases were skipped because the server stops.
    async with open_session("") as conn:
        shared = await read_shared(conn, TIMEOUT_S)
        locales = await database_locales(conn, TIMEOUT_S)
    return replace(
        shared,
        items=(*shared.items, *locales, *items),
        collations=tuple(collations),
        affected=tuple(affected),
        skipped=skipped,
    )


async def read_shared(conn: sql.Connection, timeout: float) -> Needs:
    """Return what the settings of the server, of roles and of databases need, and the slots."""
    items: list[Need] = []
    for one in await read_defaults(conn, timeout, settings.SESSION_LIBRARIES):
        owner = f'role "{one.role}"' if one.role else f'database "{one.database}"'
        user = f"{one.name} of {'all roles' if one.is_for_all else owner}"
        libraries = settings.libraries_in(one.name, one.value)
        items += (Need(Kind.LIBRARY, name, source=Source.DEFAULT, user=user) for name in libraries)
    for slot, plugin in (await slot_plugins(conn, timeout)).items():
        items.append(Need(Kind.LIBRARY, plugin, source=Source.SLOT, user=f'the slot "{slot}"'))
    stored = Needs(major=sql.major_of(conn), version=conn.info.server_version, items=tuple(items))
    return settings.with_settings(stored, await sql.value(conn, _SETTINGS, timeout=timeout))


async def slot_plugins(conn: sql.Connection, timeout: float) -> dict[str, str]:
    """Return the output plugin of each permanent logical slot."""
    rows = await sql.fetch(conn, _PLUGINS, timeout=timeout)
    return {row["slot_name"]: row["plugin"] for row in rows}


async def database_locales(
    conn: sql.Connection, timeout: float, *, without_own: bool = False
) -> list[Need]:
    """Return the locales without which databases reject every login, and enter none of them.
    `without_own` leaves out those of the session's database."""
    query = t"""
        SELECT locale, min(datname::text) AS first, count(DISTINCT oid) - 1 AS more
        FROM pg_database, unnest(ARRAY[datcollate::text, datctype::text]) locale
        WHERE {IS_OPEN:q} AND locale <> ALL({list(settings.BUILT_IN_LOCALES)})
        GROUP BY locale HAVING NOT ({without_own} AND bool_or(datname = current_database()))
        ORDER BY locale
    """
    found: list[Need] = []
    for row in await sql.fetch(conn, query, timeout=timeout):
        more = f" (and {row['more']} more)" if row["more"] else ""
        found.append(Need(Kind.LOCALE, row["locale"], user=f'database "{row["first"]}"{more}'))
    return found


async def function_libraries(conn: sql.Connection, database: str, timeout: float) -> list[Need]:
    """Return the libraries of the functions in the session's database, which is `database`."""
    user = f'functions in database "{database}"'
    rows = await sql.fetch(conn, _FUNCTIONS, timeout=timeout)
    return [Need(Kind.LIBRARY, row["probin"], user=user, database=database) for row in rows]


async def _extensions(conn: sql.Connection, database: str) -> list[Need]:
    return [
        Need(Kind.EXTENSION, row["extname"], database=database, version=row["extversion"])
        for row in await sql.fetch(conn, _EXTENSIONS, timeout=TIMEOUT_S)
    ]


def locales_of(collation: Collation) -> list[Need]:
    """Return the C library's locales that a named collation needs."""
    definition = collation.definition
    if not collation.name or definition.provider != LIBC:
        return []
    return [
        Need(Kind.LOCALE, name, user=f"the {collation}", database=collation.database)
        for name in sorted({definition.locale, definition.ctype} - {*settings.BUILT_IN_LOCALES})
    ]


async def read_spaces(conn: sql.Connection) -> tuple[Space, ...]:
    """Measure the tablespaces. That reads the size of every file, so it is not in `read_needs`."""
    return tuple(Space(**row) for row in await sql.fetch(conn, _SPACES, timeout=_SIZES_S))

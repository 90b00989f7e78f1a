"""Reads which collations a running server's databases use. It writes nothing, so that a standby can
answer too."""

import platform
from collections.abc import Mapping
from dataclasses import replace
from typing import Any, LiteralString

import psycopg

from pgregent.common.utilities.postgresql_versions import Since
from pgregent.core.errors import Refused
from pgregent.postgres.collations.dependents import DEPENDENTS
from pgregent.postgres.collations.model import BUILTIN, ICU, LIBC, Collation, Definition, Objects
from pgregent.postgres.connections import sql

TIMEOUT_S = 120.0
NAMED = 20
"""How many indexes, and how many tables, are named for each collation."""

_RETRIES = 10
_PROVIDERS = {"c": LIBC, "i": ICU, "b": BUILTIN}
_DEPENDENT_NAMES = t"""
SELECT coll, relkind = 'i' AS is_index, format('%I.%I', nspname, relname) AS name
FROM dependents JOIN pg_class r ON r.oid = object JOIN pg_namespace n ON n.oid = relnamespace
"""
_IN_USE = t"""
counted AS (
    SELECT coll, count(*) FILTER (WHERE is_index) AS indexes, count(*) AS objects,
           (array_agg(name ORDER BY name) FILTER (WHERE is_index))[:{NAMED}] AS index_names,
           (array_agg(name ORDER BY name) FILTER (WHERE NOT is_index))[:{NAMED}] AS table_names
    FROM named GROUP BY coll
)
SELECT format('%I.%I', nspname, collname) AS name, to_jsonb(c) AS entry, counted.*,
       CASE WHEN c.oid <> 100 THEN pg_collation_actual_version(c.oid) END AS actual
FROM pg_collation c JOIN pg_namespace n ON n.oid = collnamespace LEFT JOIN counted ON coll = c.oid
WHERE c.oid IN (
    SELECT 100 UNION SELECT coll FROM counted
    UNION SELECT attcollation FROM pg_attribute WHERE attrelid >= 16384 AND NOT attisdropped
    UNION SELECT refobjid FROM pg_depend WHERE refclassid = 'pg_collation'::regclass AND objid > 0)
ORDER BY 1
"""
"""The end of a statement whose beginning defines `named`."""
_DATABASE: LiteralString = (
    "SELECT to_jsonb(d) FROM pg_database d WHERE datname = current_database()"
)
_DEFAULT_VERSION: LiteralString = """
SELECT pg_database_collation_actual_version(oid) FROM pg_database WHERE datname = current_database()
"""
_DEFAULTS: LiteralString = """
SELECT to_jsonb(d) AS entry, pg_database_collation_actual_version(oid) AS actual
FROM pg_database d WHERE datcollversion IS NOT NULL ORDER BY datname
"""
# ICU's version of a language with rules of its own also has the version of those rules.
_SAMPLES: LiteralString = """
SELECT collprovider::text AS provider, pg_collation_actual_version(oid) AS actual FROM pg_collation
WHERE collnamespace = 'pg_catalog'::regnamespace AND collname IN ('und-x-icu', 'sv-x-icu')
   OR oid = (SELECT min(oid) FROM pg_collation WHERE collprovider = 'c' AND collversion <> '')
"""


def has_changed(recorded: str | None, actual: str | None) -> bool:
    """Whether the catalog records a version for a collation, and the server has another one."""
    return bool(recorded) and recorded != actual


def version_label(provider: str, version: str | None) -> str:
    """Return a version in the form in which the members compare theirs."""
    return f"{provider} {version or 'none'}"


async def library_versions(conn: sql.Connection) -> tuple[str, ...]:
    """Return the versions of the server's C library and ICU, whether or not anything uses them.
    Raises Refused, Unavailable."""
    rows = await sql.fetch(conn, _SAMPLES)
    found = [(_PROVIDERS[row["provider"]], row["actual"]) for row in rows]
    if all(provider != LIBC for provider, _ in found):
        # The host's locales were installed after initdb, if at all.
        found.append((LIBC, platform.libc_ver()[1]))
    return tuple(sorted({version_label(*one) for one in found}))


async def misordered(conn: sql.Connection, timeout: float) -> list[Collation]:
    """Return the collations of the session's database whose indexes or partitions were built with
    another version. Raises Refused, Unavailable."""
    used = await collations_in_use(conn, timeout)
    return [one for one in used if one.orders_data and has_changed(one.recorded, one.actual)]


async def changed_defaults(
    conn: sql.Connection, timeout: float, retries: int = _RETRIES
) -> list[Collation]:
    """Return the defaults of all databases whose version has changed, without the objects that
    depend on them. PostgreSQL 14 shows none. Raises Refused, Unavailable."""
    if sql.major_of(conn) < Since.DATABASE_COLLATION_VERSION:
        return []
    try:
        rows = await sql.fetch(conn, _DEFAULTS, timeout=timeout)
    except Refused as refused:
        # The query fails if a database is dropped while it runs.
        if retries and isinstance(refused.__cause__, psycopg.errors.UndefinedObject):
            return await changed_defaults(conn, timeout, retries - 1)
        raise
    defaults = (
        Collation(
            database=row["entry"]["datname"],
            name="",
            definition=_definition(row["entry"], "dat", row["entry"]["datlocprovider"]),
            recorded=row["entry"]["datcollversion"],
            actual=row["actual"] or "",
        )
        for row in rows
    )
    return [one for one in defaults if has_changed(one.recorded, one.actual)]


async def collations_in_use(
    conn: sql.Connection, timeout: float = TIMEOUT_S, *, with_objects: bool = True
) -> list[Collation]:
    """Return the default of the session's database, and the collations of its columns, types,
    indexes and other objects. Only `with_objects` finds the indexes and tables that they order.
    Raises Refused, Unavailable."""
    query = t"{DEPENDENTS:q}, named AS ({_DEPENDENT_NAMES:q} WHERE {with_objects:l}), {_IN_USE:q}"
    default = await default_collation(conn)
    found: list[Collation] = []
    for row in await sql.fetch(conn, query, timeout=timeout):
        entry = row["entry"]
        collation = default
        if entry["collprovider"] != "d":
            collation = Collation(
                database=default.database,
                name=row["name"],
                definition=_definition(entry, "coll", entry["collprovider"]),
                recorded=entry["collversion"] or "",
                actual=row["actual"] or "",
            )
        count = row["indexes"] or 0
        indexes = Objects(count=count, names=tuple(row["index_names"] or ()))
        tables = Objects(count=(row["objects"] or 0) - count, names=tuple(row["table_names"] or ()))
        found.append(replace(collation, indexes=indexes, partitioned=tables))
    return found


async def default_collation(conn: sql.Connection) -> Collation:
    """Return the default of the session's database, without the objects that depend on it."""
    database = await sql.value(conn, _DATABASE, timeout=TIMEOUT_S)
    definition = _definition(database, "dat", database.get("datlocprovider", "c"))
    found = Collation(
        database=database["datname"], name="", definition=definition, recorded="", actual=""
    )
    if sql.major_of(conn) >= Since.DATABASE_COLLATION_VERSION:
        actual = await sql.value(conn, _DEFAULT_VERSION, timeout=TIMEOUT_S)
        return replace(found, recorded=database["datcollversion"] or "", actual=actual or "")
    if not definition.sorts_by_library:
        return found
    # All of a C library's locales have the library's version.
    query = t"""
        SELECT format('pg_catalog.%I', collname) AS stand_in, collversion AS recorded,
               coalesce(pg_collation_actual_version(oid), '') AS actual
        FROM pg_collation
        WHERE collprovider = 'c' AND collversion <> ''
          AND collnamespace = 'pg_catalog'::regnamespace
          AND collencoding = pg_char_to_encoding(getdatabaseencoding())
        ORDER BY split_part(collcollate, '.', 1) <> split_part({definition.locale}, '.', 1), oid
        LIMIT 1
    """
    rows = await sql.fetch(conn, query, timeout=TIMEOUT_S)
    return replace(found, **rows[0]) if rows else replace(found, is_unknown=True)


def _definition(entry: Mapping[str, Any], prefix: str, provider: str) -> Definition:
    """Read a row of pg_collation or pg_database, whose columns differ between versions."""
    if provider == "c":
        ctype = entry[f"{prefix}ctype"]
        return Definition(provider=LIBC, locale=entry[f"{prefix}collate"], ctype=ctype)
    locales = (entry.get(prefix + column) for column in ("locale", "iculocale", "collate"))
    locale = next(one for one in locales if one is not None)
    return Definition(provider=_PROVIDERS[provider], locale=locale)

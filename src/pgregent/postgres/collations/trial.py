"""Asks a disposable server which versions its programs and libraries give to collations."""

from collections.abc import Iterable

from pgregent.common.utilities.postgresql_versions import Since
from pgregent.core.errors import Refused
from pgregent.postgres.collations.model import BUILTIN, ICU, LIBC, Definition, Tried
from pgregent.postgres.connections import sql

TIMEOUT_S = 30.0


async def try_definitions(
    conn: sql.Connection, definitions: Iterable[Definition]
) -> dict[Definition, Tried]:
    """Try each distinct definition, in a transaction that is rolled back. `conn` is a superuser's
    session on a trial server, in a database of any encoding. Raises Unavailable."""
    found: dict[Definition, Tried] = {}
    for definition in sorted(set(definitions)):
        await sql.fetch(conn, "BEGIN", timeout=TIMEOUT_S)
        try:
            found[definition] = await _try(conn, definition)
        except Refused as error:
            found[definition] = Tried(error=str(error))
        await sql.fetch(conn, "ROLLBACK", timeout=TIMEOUT_S)
    return found


async def _try(conn: sql.Connection, definition: Definition) -> Tried:
    major = sql.major_of(conn)
    provider = definition.provider
    if provider == BUILTIN and major < Since.BUILTIN_COLLATIONS:
        return Tried(error=f"PostgreSQL {major} has no builtin collations")
    if provider == LIBC:
        for locale in (definition.locale, definition.ctype):
            try:  # Like a login, this calls setlocale().
                await sql.value(
                    conn, t"SELECT set_config('lc_time', {locale}, true)", timeout=TIMEOUT_S
                )
            except Refused:
                return Tried(error=f'the locale "{locale}" is not installed')
    column = _locale_column(provider, major)
    letter = "c" if provider == LIBC else provider[0]
    # CREATE COLLATION would accept only the locales that suit this database's encoding.
    define = t"""
        UPDATE pg_collation SET collprovider = {letter}, {column:i} = {definition.locale}
        WHERE collname = 'POSIX' RETURNING oid
    """
    (row,) = await sql.fetch(conn, define, timeout=TIMEOUT_S)
    query = t"SELECT pg_collation_actual_version({row['oid']}::oid)"
    version = await sql.value(conn, query, timeout=TIMEOUT_S)
    if provider == ICU and not version:
        return Tried(error="this build of PostgreSQL has no ICU")
    return Tried(version=version or "")


def _locale_column(provider: str, major: int) -> str:
    if provider == LIBC or major < Since.LOCALE_PROVIDER:
        return "collcollate"
    return "colllocale" if major >= Since.BUILTIN_COLLATIONS else "colliculocale"

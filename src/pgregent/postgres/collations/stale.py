"""The record of the indexes that an upgrade has left with an old sort order, or with entries that
the new version computes differently.

PostgreSQL's recorded versions cannot say this: pg_upgrade resets those of initdb's collations, and
REFRESH VERSION does not look at any index. But a rebuild gives an index a new file, so the record
lists each index as OID/file/tablespace, and never has to be updated.

The record is a line of the comment on a built-in object. So it reaches standbys, clones, backups
and copies of the database, but no logical dump, whose indexes are built again. A table was
rejected, because publications of all tables would include it; a file, because a minor update could
not replicate it.
"""

from collections.abc import Sequence
from dataclasses import dataclass
from string.templatelib import Template
from typing import LiteralString

from psycopg import errors
from psycopg.sql import SQL

from pgregent.core.errors import Refused
from pgregent.postgres.collations import computed
from pgregent.postgres.collations.dependents import DEPENDENTS
from pgregent.postgres.collations.in_use import NAMED, TIMEOUT_S
from pgregent.postgres.collations.model import Objects
from pgregent.postgres.connections import sql
from pgregent.postgres.connections.text_loaders import REPLACEMENT
from pgregent.postgres.formats import comment_records
from pgregent.postgres.programs.installation import Version
from pgregent.postgres.queries.databases import Database, open_databases


@dataclass(frozen=True, slots=True, kw_only=True)
class _Place:
    """The object whose comment has a record, and the SQL expression for that comment."""

    target: LiteralString
    comment: Template
    label: str

    @property
    def record(self) -> Template:
        """The SQL expression for the record's words, as in `comment_records.words_of`."""
        return t"split_part(split_part({self.comment:q}, {self.label:l}, 2), chr(10), 1)"


_OF_DATABASE = _Place(
    target='COLLATION pg_catalog."default"',
    comment=t"obj_description(100, 'pg_collation')",
    label="pgregent: these indexes have to be rebuilt after an upgrade:",
)
_SHARED = _Place(
    target="TABLESPACE pg_global",
    comment=t"shobj_description(1664, 'pg_tablespace')",
    label="pgregent: these databases have had indexes to rebuild:",
)
_STALE = t"""
WITH listed AS MATERIALIZED (
    SELECT split_part(entry, '/', 1)::int8 AS id, split_part(entry, '/', 2)::int8 AS file,
           split_part(entry, '/', 3)::int8 AS place
    FROM string_to_table({_OF_DATABASE.record:q}, ' ') entry
    WHERE entry COLLATE "C" ~ '^[0-9]{{1,10}}/[0-9]{{1,10}}/[0-9]{{1,10}}$'
), stale AS (
    -- ALTER TABLE can give an index a new OID, and SET TABLESPACE a new file, without a rebuild.
    SELECT c.oid FROM listed JOIN pg_class c ON relfilenode::int8 = file
    WHERE relkind = 'i' AND reltablespace::int8 = place
    UNION SELECT c.oid FROM listed JOIN pg_class c ON c.oid::int8 = id
    WHERE relkind = 'i' AND reltablespace::int8 <> place
)
"""
_HAS_RECORD = t"SELECT strpos({_OF_DATABASE.record:q}, '/') > 0"
_NAMES = t"""{_STALE:q}
SELECT count(*) OVER () AS total, format('%I.%I', nspname, relname) AS name
FROM stale JOIN pg_class c USING (oid) JOIN pg_namespace n ON n.oid = relnamespace
ORDER BY 2 LIMIT {NAMED}
"""
# A shared catalog tells which databases have a record, so that those can be visited first.
_RECORDED = t"SELECT string_to_array({_SHARED.record:q}, ' ')"
_OWN_OID: LiteralString = "SELECT oid::text FROM pg_database WHERE datname = current_database()"


async def stale_indexes(conn: sql.Connection, timeout: float) -> Objects:
    """Return the recorded indexes of the session's database that are neither rebuilt nor gone."""
    if not await sql.value(conn, _HAS_RECORD, timeout=timeout):
        return Objects()
    rows = await sql.fetch(conn, _NAMES, timeout=timeout)
    return Objects(count=rows[0]["total"] if rows else 0, names=tuple(r["name"] for r in rows))


async def stale_oids(conn: sql.Connection) -> list[int]:
    """Like `stale_indexes`, but return the OIDs of all, which pg_upgrade keeps."""
    query = t"{_STALE:q} SELECT ARRAY(SELECT oid::int8 FROM stale)"
    return await sql.value(conn, query, timeout=TIMEOUT_S)


async def recorded_databases(conn: sql.Connection, timeout: float) -> list[str]:
    """Return the databases that have got a record, in a session of any database."""
    return [one.name for one in await _recorded(conn, timeout)]


async def _recorded(conn: sql.Connection, timeout: float) -> list[Database]:
    if not (oids := await sql.value(conn, _RECORDED, timeout=timeout)):
        return []
    return [one for one in await open_databases(conn, timeout) if str(one.oid) in oids]


async def record(
    conn: sql.Connection,
    collations: Sequence[str],
    oids: Sequence[int] = (),
    *,
    built_by: Version | None = None,
) -> None:
    """Add indexes to the record of the session's database: those of these collations, named as in
    `Collation`, those with these OIDs, and those that this server reads otherwise than the version
    `built_by`. Raises Refused, Unavailable."""
    names = [name or 'pg_catalog."default"' for name in collations]
    known = [*oids, *await stale_oids(conn)]
    running = computed.version_of(conn.info.server_version)
    if built_by and (affected := await computed.affected(conn, old=built_by, new=running)):
        known += affected.indexes
    query = t"""
        {DEPENDENTS:q}
        SELECT string_agg(concat_ws('/', oid, relfilenode, reltablespace), ' ') FROM pg_class
        WHERE relkind = 'i' AND oid IN (
            SELECT unnest({known}::oid[]) UNION SELECT object FROM dependents
            WHERE coll IN (SELECT to_regcollation(unnest({names}::text[]))))
    """
    if not (entries := await sql.value(conn, query, timeout=TIMEOUT_S)):
        return
    databases = {str(one.oid) for one in await _recorded(conn, TIMEOUT_S)}
    databases.add(await sql.value(conn, _OWN_OID, timeout=TIMEOUT_S))
    await _write(conn, _OF_DATABASE, entries.split())
    await _write(conn, _SHARED, sorted(databases))


async def _write(conn: sql.Connection, place: _Place, words: list[str]) -> None:
    """Replace the record, unless that would damage the operator's text. In a shared catalog, that
    text has the encoding of the database in which it was written."""
    unreadable = Refused(f"the comment on {place.target} is not in UTF-8: write it in ASCII")
    try:
        comment = await sql.value(conn, t"SELECT {place.comment:q}", timeout=TIMEOUT_S)
    except errors.DataError:
        raise unreadable from None
    text = comment_records.with_record(comment, place.label, words)
    if REPLACEMENT in text:
        raise unreadable
    statement = t"COMMENT ON {SQL(place.target):q} IS {text:l}"
    await sql.fetch(conn, statement, timeout=TIMEOUT_S)

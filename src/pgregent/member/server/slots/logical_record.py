"""The record of the listed logical slots that have existed, which tells a lost slot from a new one.

It is the last line of the comment on a predefined role. So it reaches every member that could
become the primary, also one that never saw the slot, and standby clusters and backups. A file would
reach none of them, and the DCS only the first. pg_upgrade omits the comment; the primary then
writes it again from its own list (slot_files.Tracked).
"""

from collections.abc import Set

from pgregent.postgres.connections import sql
from pgregent.postgres.formats import comment_records

_LABEL = "Logical slots that pgregent does not create again:"
_READ = "SELECT shobj_description('pg_database_owner'::regrole, 'pg_authid')"


async def read(conn: sql.Connection) -> frozenset[str]:
    """Raises Refused, Unavailable."""
    return frozenset(comment_records.words_of(await sql.value(conn, _READ), _LABEL))


async def write(conn: sql.Connection, names: Set[str]) -> None:
    """Replace the record. The session's commits no longer wait for standbys, which a new primary
    lacks. Raises Refused, Unavailable."""
    comment = comment_records.with_record(await sql.value(conn, _READ), _LABEL, sorted(names))
    await sql.fetch(conn, "SET synchronous_commit = local")
    statement = t"COMMENT ON ROLE pg_database_owner IS {comment:l}"
    await sql.fetch(conn, statement, timeout=5.0)

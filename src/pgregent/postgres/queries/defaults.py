"""Reads the values that sessions begin with: the server's, and those of roles and databases."""

from collections.abc import Sequence
from dataclasses import dataclass

from pgregent.postgres.connections import sql
from pgregent.postgres.queries.databases import IS_OPEN

SERVER_VALUE = t"""
CASE WHEN s.source !~ 'database|user|global' THEN s.setting
     ELSE coalesce((SELECT f.setting FROM pg_file_settings f WHERE lower(f.name) = s.name
                    ORDER BY seqno DESC LIMIT 1), s.boot_val) END
"""
"""The value for a row `s` of pg_settings, even if the session's own role or database hides it."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Default:
    """A setting of ALTER ROLE or ALTER DATABASE. An empty `role` or `database` stands for all."""

    role: str
    database: str
    name: str
    value: str
    is_in_use: bool = True
    """False if the role cannot log in, or the database accepts no connections."""

    @property
    def is_for_all(self) -> bool:
        return not self.role and not self.database


async def read_defaults(
    conn: sql.Connection, timeout: float, names: Sequence[str] = ()
) -> list[Default]:
    """Return the defaults of these parameters, or of all. Raises Refused, Unavailable."""
    query = t"""
        SELECT coalesce(datname, '') AS database, coalesce(rolname, '') AS role,
               split_part(entry, '=', 1) AS name, substr(entry, strpos(entry, '=') + 1) AS value,
               (rolcanlogin AND {IS_OPEN:q}) IS NOT FALSE AS is_in_use
        FROM pg_db_role_setting CROSS JOIN unnest(setconfig) entry
        LEFT JOIN pg_database d ON d.oid = setdatabase LEFT JOIN pg_roles r ON r.oid = setrole
        WHERE {not names} OR split_part(entry, '=', 1) = ANY({list(names)}::text[]) ORDER BY 1, 2
    """
    return [Default(**row) for row in await sql.fetch(conn, query, timeout=timeout)]

"""Reads the replication origins of extensions and other programs."""

from typing import LiteralString

from pgregent.postgres.connections import sql

OTHER_ORIGINS: LiteralString = (
    "SELECT roname FROM pg_catalog.pg_replication_origin"
    " WHERE roname !~ '^pg_([0-9]|squeeze)' ORDER BY 1"
)
"""pg_squeeze has an origin while it rewrites a table, but subscribes to nothing."""


async def read_origins(conn: sql.Connection) -> tuple[str, ...]:
    """Return the origins that no row of pg_subscription owns. Raises Refused, Unavailable."""
    return tuple(row["roname"] for row in await sql.fetch(conn, OTHER_ORIGINS, timeout=2.0))

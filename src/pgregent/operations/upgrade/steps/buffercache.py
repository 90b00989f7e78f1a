"""Keeps pg_buffercache in the database `postgres` from preventing a major upgrade.

New clusters get that extension without asking, and it holds no data. So it is dropped if the new
programs lack it. One that the operator has created is an obstacle, like any missing extension.
"""

from collections.abc import Sequence
from dataclasses import replace

from pgregent.member.server.datadir.buffercache import MARK
from pgregent.operations.upgrade.steps import facts
from pgregent.postgres.connections import sql
from pgregent.postgres.needs.model import LIBDIR, Needs

_NAME = "pg_buffercache"
DATABASE = "postgres"


def is_own(databases: Sequence[facts.Database]) -> bool:
    """Whether the database `postgres` has a pg_buffercache that an agent has created."""
    return any(one.name == DATABASE and one.buffercache_comment == MARK for one in databases)


async def is_installed(conn: sql.Connection) -> bool:
    """Whether the server of `conn` can create pg_buffercache. Raises Refused, Unavailable."""
    query = t"SELECT name FROM pg_available_extensions WHERE name = {_NAME}"
    return bool(await sql.value(conn, query, timeout=facts.TIMEOUT_S))


def leave_out(needs: Needs) -> Needs:
    """Return what the databases will need after `drop`."""
    kept = (
        one
        for one in needs.items
        if (one.database, one.name.removeprefix(f"{LIBDIR}/")) != (DATABASE, _NAME)
    )
    return replace(needs, items=tuple(kept))


async def drop(conn: sql.Connection) -> None:
    """Drop pg_buffercache. Raises Refused if another object depends on it, and Unavailable."""
    await sql.fetch(conn, "DROP EXTENSION IF EXISTS pg_buffercache", timeout=facts.TIMEOUT_S)

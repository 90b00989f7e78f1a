"""Lists a server's databases, and visits them one at a time."""

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable
from contextlib import AbstractAsyncContextManager
from dataclasses import dataclass

from pgregent.common.ports.time_limits import time_limit
from pgregent.core.errors import Refused, Unavailable
from pgregent.postgres.connections import sql
from pgregent.postgres.connections.text_loaders import REPLACEMENT

Session = AbstractAsyncContextManager[sql.Connection]
OpenSession = Callable[[str], Session]
"""Opens a superuser's session in the named database; "" is the default one."""

_HALF_DROPPED = t"datconnlimit = -2"
IS_OPEN = t"(datallowconn AND NOT {_HALF_DROPPED:q})"
"""The condition on a row of pg_database under which the database accepts connections."""
NAME_BYTES = rt"decode(replace(datname, '\', '\\'), 'escape')"
"""The name of a row of pg_database as a login has to send it, whatever the session's encoding."""
_DATABASES = t"""
SELECT oid::int8, {NAME_BYTES:q} AS name, {IS_OPEN:q} AS is_open,
       {_HALF_DROPPED:q} AS is_half_dropped, datistemplate AS is_template,
       datconnlimit >= 0 AS is_limited
FROM pg_database ORDER BY datname
"""


@dataclass(frozen=True, slots=True, kw_only=True)
class Database:
    oid: int
    name: str
    is_open: bool
    is_half_dropped: bool
    is_template: bool
    """A session in a template holds up a CREATE DATABASE that copies it."""
    is_limited: bool
    """Whether it has a CONNECTION LIMIT."""

    @property
    def has_readable_name(self) -> bool:
        """Whether the name is in UTF-8. psycopg cannot log in to a database with another one."""
        return REPLACEMENT not in self.name


async def all_databases(conn: sql.Connection, timeout: float) -> list[Database]:
    """Return the databases in the order of their names. Raises Refused, Unavailable."""
    rows = await sql.fetch(conn, _DATABASES, timeout=timeout)
    for row in rows:
        row["name"] = row["name"].decode(errors="replace")
    return [Database(**row) for row in rows]


async def open_databases(conn: sql.Connection, timeout: float) -> list[Database]:
    """Return the databases that accept connections. Raises Refused, Unavailable."""
    return [one for one in await all_databases(conn, timeout) if one.is_open]


@dataclass(frozen=True, slots=True)
class Failure:
    """Why a visit has no result."""

    error: Refused | Unavailable
    has_logged_in: bool


async def visit[T](
    databases: Iterable[Database],
    enter: Callable[[Database], Session],
    read: Callable[[sql.Connection, Database], Awaitable[T]],
    *,
    timeout: float | None = None,
) -> AsyncIterator[tuple[Database, T | Failure]]:
    """Yield each database with what `read` has returned in a session there, or with the failure.
    That session has ended by then. `timeout` is for each database."""
    limit = None if timeout is None else time_limit(timeout)
    for database in databases:
        has_logged_in = False
        result: T | Failure
        try:
            async with asyncio.timeout(limit), enter(database) as conn:
                has_logged_in = True
                result = await read(conn, database)
        except TimeoutError:
            if limit is None:
                raise
            # A login that takes too long has not been refused.
            result = Failure(Refused(f"no answer within {limit:g} s"), has_logged_in=True)
        except (Refused, Unavailable) as error:
            result = Failure(error, has_logged_in)
        yield database, result


def required[T](result: T | Failure) -> T:
    """Return the result of a visit, or raise its error."""
    if isinstance(result, Failure):
        raise result.error
    return result

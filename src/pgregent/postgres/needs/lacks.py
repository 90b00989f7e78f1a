"""Finds which needs a server does not meet. All functions raise Refused, Unavailable."""

import posixpath
import re
from collections.abc import AsyncGenerator, Awaitable, Callable, Iterable
from contextlib import AsyncExitStack, asynccontextmanager
from typing import LiteralString, Self

import psycopg
from psycopg import errors

from pgregent.common.utilities.postgresql_versions import Since
from pgregent.core.errors import Refused
from pgregent.postgres.connections import sql
from pgregent.postgres.needs.model import LIBDIR, Kind, Need
from pgregent.postgres.queries.databases import Session

Test = Callable[[Kind, str], Awaitable[str]]
"""Returns why a host does not have the thing of this kind and name; empty if it has."""

MISSING = "it is missing"
NOT_LOADED = re.compile("could not (access file|load library)|incompatible library")
"""Other errors of LOAD come from a library that has been loaded, and wants to be preloaded."""
_TIMEOUT_S = 5.0
_SUFFIX = ".so"
_PLACES: LiteralString = """
SELECT setting AS libdir, current_setting('dynamic_library_path') AS path
FROM pg_config WHERE name = 'PKGLIBDIR'
"""


async def find_lacks(needs: Iterable[Need], test: Test) -> dict[Need, str]:
    """Return the needs that fail the test, each with the reason. Of several needs for the same
    thing, only the first is tested and returned."""
    distinct: dict[tuple[Kind, str], Need] = {}
    for need in needs:
        distinct.setdefault((need.kind, need.name), need)
    return {need: why for need in distinct.values() if (why := await test(need.kind, need.name))}


class LiveServer:
    """Looks for libraries and locales as the server of `conn` would. It loads no library, because a
    faulty one could crash the server. A session remembers locales, so `conn` should be new."""

    def __init__(self, *, conn: sql.Connection, libdir: str, path: str) -> None:
        self._conn = conn
        self.libdir = libdir
        self._path = [directory for directory in path.split(":") if directory]
        self._listed: dict[str, set[str]] = {}

    @classmethod
    async def of(cls, conn: sql.Connection) -> Self:
        (row,) = await sql.fetch(conn, _PLACES, timeout=_TIMEOUT_S)
        return cls(conn=conn, **row)

    async def test(self, kind: Kind, name: str) -> str:
        if kind is Kind.LIBRARY:
            return "" if await self.has_library(name) else MISSING
        return await _locale_error(self._conn, name) if kind is Kind.LOCALE else ""

    async def libraries(self) -> set[str]:
        """Return the names of the libraries that need no directory."""
        return set[str]().union(*[await self._names_in(directory) for directory in self._path])

    async def has_library(self, library: str) -> bool:
        directory, name = posixpath.split(library.removesuffix(_SUFFIX))
        if directory and name in await self._names_in(directory):
            return True
        # Since 18, PostgreSQL also searches the path for an extension's $libdir/NAME.
        searches = directory == LIBDIR and sql.major_of(self._conn) >= Since.LIBDIR_IS_SEARCHED
        return (searches or not directory) and name in await self.libraries()

    async def _names_in(self, directory: str) -> set[str]:
        place = directory.replace(LIBDIR, self.libdir, 1)
        if place not in self._listed:
            query = t"SELECT name FROM pg_ls_dir({place}, true, false) name"
            rows = await sql.fetch(self._conn, query, timeout=_TIMEOUT_S)
            self._listed[place] = {row["name"].removesuffix(_SUFFIX) for row in rows}
        return self._listed[place]


@asynccontextmanager
async def trial_server(open_session: Callable[[], Session]) -> AsyncGenerator[Test]:
    """Yield a test that loads libraries into a disposable server, and sets locales there. The
    libraries share a session, as one may need another's symbols."""
    conn: sql.Connection | None = None

    async def test(kind: Kind, name: str) -> str:
        nonlocal conn
        if conn is None or conn.closed:  # A library may end the session.
            conn = await sessions.enter_async_context(open_session())
        if kind is not Kind.LIBRARY:
            return await _locale_error(conn, name) if kind is Kind.LOCALE else ""
        try:
            await conn.execute(t"LOAD {name:l}")
        except psycopg.Error as error:
            return sql.error_text(error)
        return ""

    async with AsyncExitStack() as sessions:
        yield test


async def _locale_error(conn: sql.Connection, locale: str) -> str:
    try:
        # Like a login, this calls setlocale(). lc_collate and lc_ctype cannot be set.
        await sql.fetch(conn, t"SELECT set_config('lc_time', {locale}, true)", timeout=_TIMEOUT_S)
    except Refused as error:
        if isinstance(error.__cause__, errors.InvalidParameterValue):
            return MISSING
        raise
    return ""

"""Looks for shared libraries as the server would. It loads none: a faulty one could crash it."""

import posixpath
from typing import LiteralString, Self

from pgregent.common.utilities.postgresql_versions import Since
from pgregent.postgres.connections import sql

TIMEOUT_S = 5.0
_SUFFIX = ".so"
_LIBDIR = "$libdir"
_PLACES: LiteralString = """
SELECT setting AS libdir, current_setting('dynamic_library_path') AS path
FROM pg_config WHERE name = 'PKGLIBDIR'
"""


class Libraries:
    """The libraries of the server of `conn`. Its methods raise Refused and Unavailable."""

    def __init__(self, *, conn: sql.Connection, libdir: str, path: str) -> None:
        self._conn = conn
        self.libdir = libdir
        self._path = [directory for directory in path.split(":") if directory]
        self._listed: dict[str, set[str]] = {}

    @classmethod
    async def of(cls, conn: sql.Connection) -> Self:
        (row,) = await sql.fetch(conn, _PLACES, timeout=TIMEOUT_S)
        return cls(conn=conn, **row)

    async def installed(self) -> set[str]:
        """Return the names that need no directory."""
        return set[str]().union(*[await self._names_in(directory) for directory in self._path])

    async def has(self, library: str) -> bool:
        directory, name = posixpath.split(library.removesuffix(_SUFFIX))
        if directory and name in await self._names_in(directory):
            return True
        # Since 18, PostgreSQL also searches the path for an extension's $libdir/NAME.
        searches = directory == _LIBDIR and sql.major_of(self._conn) >= Since.LIBDIR_IS_SEARCHED
        return (searches or not directory) and name in await self.installed()

    async def _names_in(self, directory: str) -> set[str]:
        place = directory.replace(_LIBDIR, self.libdir, 1)
        if place not in self._listed:
            query = t"SELECT name FROM pg_ls_dir({place}, true, false) name"
            rows = await sql.fetch(self._conn, query, timeout=TIMEOUT_S)
            self._listed[place] = {row["name"].removesuffix(_SUFFIX) for row in rows}
        return self._listed[place]


def split_list(value: str) -> list[str]:
    """Return the names in a parameter that lists libraries."""
    return [name for part in value.split(",") if (name := part.strip().strip('"'))]

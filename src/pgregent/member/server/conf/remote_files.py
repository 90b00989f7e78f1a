"""Reads the configuration files of a running server on any host, through a superuser's session.
Everything here raises Refused, and Unavailable."""

import posixpath
from collections.abc import Sequence
from dataclasses import dataclass, replace
from typing import LiteralString

from pgregent.member.server.conf.access_files import without_closing_block
from pgregent.postgres.conf import plain_files
from pgregent.postgres.connections import sql

_TIMEOUT_S = 5.0
_LOCATIONS: LiteralString = """
SELECT current_setting('data_directory') AS data_directory, current_setting('hba_file') AS hba_file,
       current_setting('config_file') AS config_file, current_setting('ident_file') AS ident_file
"""


@dataclass(frozen=True, slots=True)
class RemoteFiles:
    """The files of the session's host, without the records with which an agent closes its server
    to clients for a while."""

    conn: sql.Connection

    async def read(self, path: str) -> str | None:
        query = t"""
            SELECT encode(
                pg_read_binary_file(path, 0, (pg_stat_file(path, true)).size, true), 'hex')
            FROM (SELECT {path}::text AS path) file
        """
        content: str | None = await sql.value(self.conn, query, timeout=_TIMEOUT_S)
        if content is None:
            return None
        return without_closing_block(bytes.fromhex(content).decode("utf-8", "surrogateescape"))

    async def names(self, directory: str) -> Sequence[str]:
        query = t"""
            SELECT name FROM (SELECT {directory}::text AS path) folder, pg_ls_dir(path) name
            WHERE (pg_stat_file(path || '/' || name, true)).isdir IS NOT TRUE
        """
        rows = await sql.fetch(self.conn, query, timeout=_TIMEOUT_S)
        return [row["name"] for row in rows]


async def locations(conn: sql.Connection) -> dict[str, str]:
    """Return the values of data_directory, config_file, hba_file and ident_file."""
    (row,) = await sql.fetch(conn, _LOCATIONS, timeout=_TIMEOUT_S)
    return row


async def read_setup(conn: sql.Connection) -> plain_files.Setup:
    """Return what the server's files and its command line say. The settings include `locations`."""
    files = RemoteFiles(conn)
    places = await locations(conn)
    data_dir = places["data_directory"]
    opts = await files.read(posixpath.join(data_dir, "postmaster.opts"))
    start = plain_files.parse_start(opts or "", data_dir)
    return await plain_files.read_setup(files, replace(start, options={**start.options, **places}))

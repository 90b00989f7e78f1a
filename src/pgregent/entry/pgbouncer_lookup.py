"""The query with which PgBouncer looks up a password, as `auth_user`.

It runs in the client's database, whose owner chooses the search_path. PgBouncer's default query has
unqualified names, so that owner could have a function of theirs run as `auth_user`.
"""

import logging
import re
import time
from contextlib import closing, suppress
from pathlib import Path

from pgregent.entry.pgbouncer_console import Console

QUERY = (
    "SELECT rolname, CASE WHEN rolvaliduntil OPERATOR(pg_catalog.<) pg_catalog.now() THEN NULL "
    "ELSE rolpassword END FROM pg_catalog.pg_authid "
    "WHERE rolname OPERATOR(pg_catalog.=) $1 AND rolcanlogin"
)
_SHADOW_QUERY = (
    "SELECT usename, passwd FROM pg_catalog.pg_shadow WHERE usename OPERATOR(pg_catalog.=) $1"
)
"""For a PgBouncer whose default reads that view: its `auth_user` may be allowed no more."""
_MARK = " /* set by the watcher */"
_CHECK_EVERY_S = 2.0
_QUERY_LINE = re.compile(rb"^[ \t]*auth_query[ \t]*=", re.MULTILINE)

log = logging.getLogger("pgregent")


class DefaultLookup:
    """Replaces the default query of the PgBouncer at `socket`, which each restart and each RELOAD
    brings back. PgBouncer may log each check, so it is not asked while its file has a query."""

    def __init__(self, socket: Path) -> None:
        self._socket = socket
        self._due = 0.0
        self._file: Path | None = None
        """PgBouncer's file, if its query was not the default at the last check."""

    async def replace(self) -> None:
        """Qualify the default query, if a check is due. Raises OSError."""
        if time.monotonic() < self._due:
            return
        if not self._has_query_in_file():
            await self._check()
        self._due = time.monotonic() + _CHECK_EVERY_S

    def _has_query_in_file(self) -> bool:
        with suppress(OSError):
            if self._file is not None and _QUERY_LINE.search(self._file.read_bytes()):
                return True
        return False

    async def _check(self) -> None:
        with closing(await Console.open(self._socket)) as console:
            settings = {one["key"]: one for one in await console.run("SHOW CONFIG")}
            row = settings["auth_query"]
            is_default = row["value"] == row["default"]
            if is_default:
                query = _SHADOW_QUERY if "pg_shadow" in row["default"] else QUERY
                await console.run(f"SET auth_query = '{query}{_MARK}'")
                log.warning(
                    "replaced PgBouncer's default auth_query, which a database's owner can "
                    "redirect; add this line to the section [pgbouncer]: auth_query = %s",
                    query,
                )
        is_from_file = not is_default and not row["value"].endswith(_MARK)
        self._file = Path(settings["conffile"]["value"]) if is_from_file else None

"""The query with which PgBouncer looks up a password, as `auth_user`.

It runs in the client's database, whose owner chooses the search_path. PgBouncer's default query has
unqualified names, so that owner could have a function of theirs run as `auth_user`.

For an expired or missing password, it returns a random one. PgBouncer before 1.26.2 takes NULL for
a fixed password, and then admits the client to the pool's open server connections.
"""

import logging
import re
import time
from contextlib import closing, suppress
from pathlib import Path

from pgregent.entry.pgbouncer_console import Console

QUERY = (
    "SELECT rolname, coalesce(CASE WHEN rolvaliduntil OPERATOR(pg_catalog.<) pg_catalog.now() "
    "THEN NULL ELSE rolpassword END, pg_catalog.gen_random_uuid()::pg_catalog.text) "
    "FROM pg_catalog.pg_authid WHERE rolname OPERATOR(pg_catalog.=) $1 AND rolcanlogin"
)
"""The admin console's SET takes at most 255 bytes."""
_SHADOW_QUERY = (
    "SELECT usename, coalesce(CASE WHEN valuntil OPERATOR(pg_catalog.<) pg_catalog.now() "
    "THEN NULL ELSE passwd END, pg_catalog.gen_random_uuid()::pg_catalog.text) "
    "FROM pg_catalog.pg_shadow WHERE usename OPERATOR(pg_catalog.=) $1"
)
"""Replaces a query that reads this view: its `auth_user` may be allowed no more."""
OUTDATED_QUERIES = (
    (
        "SELECT rolname, CASE WHEN rolvaliduntil OPERATOR(pg_catalog.<) pg_catalog.now() THEN NULL "
        "ELSE rolpassword END FROM pg_catalog.pg_authid "
        "WHERE rolname OPERATOR(pg_catalog.=) $1 AND rolcanlogin"
    ),
    "SELECT usename, passwd FROM pg_catalog.pg_shadow WHERE usename OPERATOR(pg_catalog.=) $1",
)
"""What release 0.7 wrote, set or recommended. These can return NULL."""
_OUTDATED_MARK = " /* set by the watcher */"
_CHECK_EVERY_S = 2.0
_QUERY_LINE = re.compile(r"^[ \t]*auth_query[ \t]*=(.*)", re.MULTILINE)

log = logging.getLogger("pgregent")


class UnsafeLookup:
    """Replaces a default or outdated query of the PgBouncer at `socket`, which each restart and
    each RELOAD brings back. PgBouncer may log each check, so it is not asked again while its file
    has another query."""

    def __init__(self, socket: Path) -> None:
        self._socket = socket
        self._due = 0.0
        self._file: Path | None = None
        self._checked: str | None = None
        """The query that PgBouncer's file had before the last check."""

    async def replace(self) -> None:
        """Replace such a query, if a check is due. Raises OSError."""
        if time.monotonic() < self._due:
            return
        query = self._query_in_file()
        if query is None or query != self._checked or query in OUTDATED_QUERIES:
            await self._check()
            self._checked = query
        self._due = time.monotonic() + _CHECK_EVERY_S

    def _query_in_file(self) -> str | None:
        with suppress(OSError):
            if self._file and (found := _QUERY_LINE.findall(self._file.read_text("latin-1"))):
                return found[-1].strip()
        return None

    async def _check(self) -> None:
        with closing(await Console.open(self._socket)) as console:
            settings = {one["key"]: one for one in await console.run("SHOW CONFIG")}
            self._file = Path(settings["conffile"]["value"])
            row = settings["auth_query"]
            if row["value"].removesuffix(_OUTDATED_MARK) in (row["default"], *OUTDATED_QUERIES):
                query = _SHADOW_QUERY if "pg_shadow" in row["value"] else QUERY
                await console.run(t"SET auth_query = {query}")
                log.warning(
                    "replaced PgBouncer's auth_query, which can admit a role without a valid "
                    "password; put this line into the section [pgbouncer]: auth_query = %s",
                    query,
                )

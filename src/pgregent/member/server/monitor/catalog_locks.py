"""Tells a server whose sessions wait for a lock on a system catalog from one that hangs.

VACUUM FULL, REINDEX and LOCK take such locks. Standbys replay them, so a failover does not help.
"""

import re
import time
from collections.abc import Mapping
from typing import LiteralString

from psycopg import errors

from pgregent.postgres.connections import sql
from pgregent.postgres.system.postmaster import children_titled

CHECK_EVERY = 1.0
REMEMBERED_FOR = 3.0
"""Seconds for which a wait for a lock explains late responses."""
SESSION_SETTINGS: Mapping[str, str] = {"lock_timeout": "100ms", "log_min_messages": "log"}
"""Settings of the monitoring connection. A statement that had to be abandoned would cost the
connection, and no new one can be opened while the lock is held. Its errors are not logged."""

_WAITING_LOGIN = re.compile(rb"(?:\[local\]|\)) (?:authentication|startup) waiting")
# A session is not listed before its login is complete; from PostgreSQL 18 on, it is "starting".
_BLOCKERS: LiteralString = """
SELECT (pg_blocking_pids(pid))[1] AS pid FROM (
    SELECT pid FROM pg_lock_status() WHERE NOT granted
    EXCEPT SELECT pid FROM pg_stat_get_activity(NULL) WHERE state IS DISTINCT FROM 'starting'
    ORDER BY pid LIMIT 1) waiting
"""


class LockWait:
    """Remembers that a login or a query was waiting for a lock."""

    def __init__(self) -> None:
        self._seen_at = self._checked_at = float("-inf")
        self._blocker: int | None = None

    @property
    def is_recent(self) -> bool:
        return time.monotonic() - self._seen_at < REMEMBERED_FOR

    @property
    def message(self) -> str:
        """The warning about a recent wait; empty if there was none."""
        holder = f", behind process {self._blocker}" if self._blocker else ""
        return f"sessions wait for a lock on a system catalog{holder}" if self.is_recent else ""

    def record(self, blocker: int | None = None) -> None:
        self._seen_at = time.monotonic()
        self._blocker = blocker

    async def check(self, conn: sql.Connection, *, timeout: float) -> None:
        """Record whether a login waits for a lock. Raises Unavailable."""
        if time.monotonic() - self._checked_at >= CHECK_EVERY:
            self._checked_at = time.monotonic()
            for row in await sql.fetch(conn, _BLOCKERS, timeout=timeout):
                self.record(row["pid"])


def has_waiting_login(postmaster: int | None) -> bool:
    """True if a login waits for a lock. This needs no connection, but update_process_title."""
    titles = children_titled(postmaster, b"postgres: ") if postmaster is not None else {}
    return any(map(_WAITING_LOGIN.search, titles.values()))


def is_lock_timeout(error: BaseException) -> bool:
    """True if `sql.fetch` has raised this error because of lock_timeout."""
    return isinstance(error.__context__, errors.LockNotAvailable)

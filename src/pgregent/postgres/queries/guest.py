"""Opens a session in a user's database, and ends it as soon as it is in somebody's way.

Such a session counts towards `max_connections` and the database's CONNECTION LIMIT, and no command
cancels it. So a second session, the watcher, looks before the login and then twice a second. It
stays in the maintenance database. Databases are known by their OIDs, because their names change.

A logical replication connection would count towards neither limit. It was rejected because it takes
a walsender, which a standby or a consumer may need.
"""

import asyncio
from collections.abc import AsyncGenerator, Awaitable, Callable, Mapping
from contextlib import asynccontextmanager, suppress
from dataclasses import dataclass
from enum import Enum
from string.templatelib import Template
from typing import LiteralString

from pgregent.common.utilities.asyncio_tasks import wait_at_most
from pgregent.core.errors import Refused, Unavailable
from pgregent.postgres.connections import sql
from pgregent.postgres.connections.text_loaders import REPLACEMENT
from pgregent.postgres.instance import Instance
from pgregent.postgres.queries.databases import IS_OPEN, NAME_BYTES

_WATCH_EVERY_S = 0.5
"""Commands that drop, rename or copy a database wait for 5 s for its sessions to end."""
_ANSWER_S = 5.0
_FEWEST_SPARE = 2
_SPARE_SHARE = 0.05
"""The agent leaves this part of a limit free, for the logins between two looks."""

_OWN_SESSION: LiteralString = """
SELECT pg_backend_pid() AS pid, oid::int8 FROM pg_database WHERE datname = current_database()
"""
_NO_PID = -1


def _situation_query(*, oid: int, pid: int) -> Template:
    # CREATE INDEX CONCURRENTLY waits for the virtual transaction of any query with an older
    # snapshot.
    return t"""
        SELECT {NAME_BYTES:q} AS name, d.xmin::text AS version, datconnlimit AS own_limit,
               own_sessions, sessions,
               current_setting('max_connections')::int
               - current_setting('superuser_reserved_connections')::int
               - coalesce(current_setting('reserved_connections', true)::int, 0) AS server_limit,
               is_locked, is_blocking
        FROM pg_database d, LATERAL (
            SELECT count(*) AS sessions, count(*) FILTER (WHERE datid = d.oid) AS own_sessions
            FROM pg_stat_get_activity(NULL) WHERE backend_type = 'client backend'
        ) clients, LATERAL (
            SELECT count(*) FILTER (
                       WHERE locktype = 'object' AND classid = d.tableoid AND objid = d.oid
                         AND mode IN ('ShareLock', 'AccessExclusiveLock')) > 0 AS is_locked,
                   count(*) FILTER (
                       WHERE CASE WHEN NOT granted AND locktype IN ('relation', 'virtualxid')
                                  THEN {pid}::int = ANY (pg_blocking_pids(pid)) END
                   ) > 0 AS is_blocking
            FROM pg_locks) locks
        WHERE d.oid = {oid}::int8::oid AND {IS_OPEN:q}
    """


def _cancel_query(pid: int) -> Template:
    return t"""
        SELECT pg_cancel_backend(pid) FROM pg_stat_get_activity({pid})
        WHERE pg_get_userbyid(usesysid) = current_user
    """


class Obstacle(Enum):
    """Why the agent stays out of a database, or leaves it."""

    GONE = "it was dropped, or accepts no connections"
    UNREADABLE_NAME = "its name is not in UTF-8"
    CROWDED = "too few connections are free"
    CHANGING = "a command drops, renames or copies it"
    BLOCKING = "another session has waited for the agent's lock"


class GaveWay(Refused):
    """The agent has stayed out of a database, or has left it."""

    def __init__(self, obstacle: Obstacle) -> None:
        super().__init__(obstacle.value)
        self.obstacle = obstacle


@dataclass(frozen=True, slots=True, kw_only=True)
class Situation:
    """What the watcher sees of a database. The counts include the agent's sessions."""

    name: str
    version: str
    """Changes with the database's row in pg_database."""
    own_limit: int
    """Negative if the database has none."""
    own_sessions: int
    server_limit: int
    """The connections that ordinary roles can get."""
    sessions: int
    is_locked: bool
    is_blocking: bool

    def obstacle(self, *, logins: int) -> Obstacle | None:
        """Return what speaks against the agent's session, which needs so many further logins."""
        if REPLACEMENT in self.name:
            return Obstacle.UNREADABLE_NAME
        if self.is_locked:
            return Obstacle.CHANGING
        if self.is_blocking:
            return Obstacle.BLOCKING
        if _is_crowded(self.sessions + logins, self.server_limit):
            return Obstacle.CROWDED
        # With a limit of 0, no application can log in anyway.
        if self.own_limit > 0 and _is_crowded(self.own_sessions + logins, self.own_limit):
            return Obstacle.CROWDED
        return None


def _is_crowded(sessions: int, limit: int) -> bool:
    return limit - sessions < max(_FEWEST_SPARE, _SPARE_SHARE * limit)


@dataclass(frozen=True, slots=True, kw_only=True)
class Guest:
    """Visits one database at a time. `timeout` is for a login."""

    instance: Instance
    watcher: sql.Connection
    settings: Mapping[str, str]
    timeout: float

    @asynccontextmanager
    async def visit(self, oid: int) -> AsyncGenerator[sql.Connection]:
        """Yield a superuser's session. Raises GaveWay, Refused, Unavailable."""
        before = await self._look(oid, logins=1)
        try:
            async with sql.session(
                self.instance.local,
                self.instance.superuser,
                timeout=self.timeout,
                dbname=before.name,
                settings=self.settings,
                superuser=True,
            ) as conn:
                (own,) = await sql.fetch(conn, _OWN_SESSION, timeout=self.timeout)
                if own["oid"] != oid:
                    raise GaveWay(Obstacle.CHANGING)
                pid = own["pid"]
                async with self._watched(conn, pid, lambda: self._look(oid, pid=pid)):
                    yield conn
        except GaveWay:
            raise
        except Refused, Unavailable:
            # A command may have overtaken the login, or ended the session with FORCE.
            if (await self._look(oid)).version != before.version:
                raise GaveWay(Obstacle.CHANGING) from None
            raise

    async def _look(self, oid: int, *, logins: int = 0, pid: int = _NO_PID) -> Situation:
        """Return the situation in the database `oid`. Raises GaveWay if there is an obstacle."""
        rows = await sql.fetch(self.watcher, _situation_query(oid=oid, pid=pid), timeout=_ANSWER_S)
        if not rows:
            raise GaveWay(Obstacle.GONE)
        rows[0]["name"] = rows[0]["name"].decode(errors="replace")
        seen = Situation(**rows[0])
        if obstacle := seen.obstacle(logins=logins):
            raise GaveWay(obstacle)
        return seen

    @asynccontextmanager
    async def _watched(
        self, conn: sql.Connection, pid: int, look: Callable[[], Awaitable[object]]
    ) -> AsyncGenerator[None]:
        """End the session when `look` raises an error, and raise that in place of the block's."""
        has_left = asyncio.Event()

        async def watch() -> Exception | None:
            try:
                while not await wait_at_most(has_left, _WATCH_EVERY_S):
                    await look()
            except Exception as error:
                sql.hang_up(conn)  # The server notices that within a second.
                with suppress(Refused, Unavailable):
                    await sql.value(self.watcher, _cancel_query(pid))
                return error
            return None

        watching = asyncio.create_task(watch())
        try:
            yield
        except Refused, Unavailable:
            has_left.set()
            if cause := await watching:
                raise cause from None
            raise
        finally:
            has_left.set()
            await asyncio.wait({watching})  # Cancelling its query would end the watcher's session.

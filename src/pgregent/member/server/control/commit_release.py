"""Releases the commits that wait although synchronous_standby_names is empty.

Only the checkpointer tells sessions that the setting has become empty, and it does not reload while
it is busy, which can last minutes. A walsender reloads at once. So for that time the agent names
a stand-in as the synchronous standby: its own replication connection, which discards the WAL.

This acknowledges only what the empty setting would. The stand-in is disconnected before any other
setting is written, and never confirms WAL in advance: PostgreSQL would remember that position, and
later commits would not wait for a real standby.
"""

import asyncio
import contextlib
import logging
import math
import os
import select
import socket
import struct
from collections.abc import Awaitable, Callable
from dataclasses import replace
from functools import partial
from typing import LiteralString

import psycopg
from psycopg.pq import ExecStatus
from psycopg.pq.abc import PGconn

from pgregent.common.periodic.runner import Runner
from pgregent.common.periodic.work import WorkPlan
from pgregent.common.ports.time_limits import time_limit
from pgregent.common.utilities.asyncio_tasks import FileRunner
from pgregent.common.utilities.wal_names import format_lsn
from pgregent.core.backoff import Backoff
from pgregent.core.errors import Refused, Unavailable
from pgregent.core.types.observation import Postgres
from pgregent.member.server.conf import conf_files
from pgregent.member.server.conf.conf_files import RoleSettings
from pgregent.member.server.monitor.observer import Observer
from pgregent.postgres.connections import sql
from pgregent.postgres.queries.status import STAND_IN
from pgregent.postgres.system.own_thread import start_thread

STAND_IN_NAMES = f'ANY 1 ("{STAND_IN}")'
CHECK_EVERY = 0.25
"""Seconds between looks at the checkpointer. It also gets this long to release commits itself."""
REPEAT_EVERY_MS = 50
"""A walsender releases commits only on a reply, so it needs another one after its reload."""
RETRY_AFTER = 5.0
TIMEOUT = 2.0

_WAL_HEADER = struct.Struct("!cQQq")
"""The letter w, the LSN of the data, the server's end of WAL, and its time."""
_REPLY = struct.Struct("!cQQQq?")
"""The letter r, the written, flushed and applied LSNs, a time, and whether to answer."""

_FLUSHED_IF_COMMITS_WAIT: LiteralString = """
SELECT (pg_current_wal_flush_lsn() - '0/0')::int8
WHERE EXISTS (SELECT FROM pg_stat_get_activity(NULL) WHERE wait_event = 'SyncRep')
"""
# A checkpointer that looks idle, but does not begin a requested checkpoint, is not running.
_IS_STILL_NEEDED = t"""
SELECT current_setting('synchronous_standby_names') = {STAND_IN_NAMES}
       AND (count(*) FILTER (WHERE wait_event IN ('CheckpointerMain', 'CheckpointWriteDelay')) = 0
            OR count(*) FILTER (WHERE wait_event = 'CheckpointStart') > 0)
FROM pg_stat_get_activity(NULL)
"""

log = logging.getLogger("pgregent")


class CommitRelease:
    """Runs the stand-in when it is needed, but only between `allow` and `forbid`."""

    def __init__(
        self,
        observer: Observer,
        runner: Runner,
        files: FileRunner,
        reload: Callable[[], Awaitable[None]],
    ) -> None:
        self._observer = observer
        self._files = files
        self._reload = reload
        plan = WorkPlan(
            name="releasing the commits that wait for a checkpoint",
            time_limit=math.inf,
            backoff=Backoff(first=RETRY_AFTER, limit=RETRY_AFTER),
            report_after=5.0,
        )
        self._work = runner.add(plan)
        self._role: RoleSettings | None = None
        self._socket: socket.socket | None = None
        self.names = ""
        """The synchronous_standby_names that currently take the place of the empty ones."""

    def allow(self, role: RoleSettings) -> None:
        """Note the role that the core has put into force. Only empty names allow a stand-in."""
        self._role = None if role.names else role

    def forbid(self) -> None:
        """End the stand-in at once. The caller then writes a role, or stops the server. A write
        that has begun here ends before the caller's, because both use one FileRunner."""
        self._role = None
        self.names = ""
        self._work.cancel()
        self._disconnect()

    async def close(self) -> None:
        """Leave the empty names behind, because the server may outlive this agent."""
        role = self._role if self.names else None
        self.forbid()
        if role is not None:
            with contextlib.suppress(Refused, Unavailable, TimeoutError):
                async with asyncio.timeout(time_limit(TIMEOUT)):
                    await self._write(role)

    def start_due_task(self, observed: Postgres) -> None:
        if self._observer.postmaster is None:
            self.forbid()
        are_stuck = observed.commit_waits and not observed.standby_names
        if self._role is not None and (are_stuck or self.names):
            self._work.start(self._release, self._role)
        else:
            self._work.withdraw()

    def without_stand_in(self, observed: Postgres) -> Postgres:
        """Show the names that the core has set. Names that were left behind, by an earlier agent
        or a failed stop, stay visible, so that the core replaces them."""
        if self._role is not None and observed.standby_names == STAND_IN_NAMES:
            return replace(observed, standby_names="")
        return observed

    async def _release(self, role: RoleSettings) -> None:
        await asyncio.sleep(CHECK_EVERY)
        failures: list[Exception] = []
        # These are separate steps, not a `finally`: a cancelled task must write nothing.
        for step in (self._stand_in, self._restore_names):
            try:
                await step(role)
            except (OSError, Refused, Unavailable) as error:
                failures.append(error)
        self._disconnect()
        if failures:
            raise failures[0]

    async def _stand_in(self, role: RoleSettings) -> None:
        """Confirm commits until the checkpointer can reload again."""
        if (flushed := await self._value(_FLUSHED_IF_COMMITS_WAIT)) is None:
            return
        stream = await self._connect(flushed)
        log.info("no synchronous standby is left: confirming commits until the checkpoint ends")
        self.names = STAND_IN_NAMES
        await self._write(replace(role, names=STAND_IN_NAMES))
        while True:
            await asyncio.wait({stream}, timeout=CHECK_EVERY)
            if stream.done():
                raise Unavailable("postgres", stream.result())
            if not await self._value(_IS_STILL_NEEDED):
                return

    async def _restore_names(self, role: RoleSettings) -> None:
        if self.names:
            await self._write(role)
            self.names = ""

    async def _write(self, role: RoleSettings) -> None:
        await self._files(conf_files.write_role, self._observer.config, role)
        await self._reload()

    async def _value(self, query: sql.Query) -> int | None:
        # Waiting commits may have used up the connections, so this opens no session.
        async with self._observer.connection() as conn:
            return await sql.value(conn, query, timeout=TIMEOUT)

    async def _log_in(self) -> sql.Connection:
        """Try TCP after the Unix socket, on which pg_hba.conf often allows no replication."""
        config = self._observer.config
        login = config.replication.for_replication()
        connect = partial(sql.connect, timeout=TIMEOUT, application_name=STAND_IN)
        over_tcp = replace(config, use_unix_socket=False).local
        if config.local != over_tcp:
            with contextlib.suppress(Unavailable):
                return await connect(config.local, login)
        return await connect(over_tcp, login)

    async def _connect(self, flushed: int) -> asyncio.Future[str]:
        conn = await self._log_in()
        try:
            self._socket = socket.socket(fileno=os.dup(conn.fileno()))
            return start_thread(lambda: _stream(conn.pgconn, flushed), name="commit-release")
        except OSError, Refused:
            conn.pgconn.finish()
            raise

    def _disconnect(self) -> None:
        """Shut the socket down, so that the thread can send nothing more, and ends."""
        if self._socket is not None:
            with self._socket, contextlib.suppress(OSError):
                self._socket.shutdown(socket.SHUT_RDWR)
            self._socket = None


def _stream(conn: PGconn, flushed: int) -> str:
    """Confirm WAL until the stream ends. Then close the connection, and return the reason."""
    try:
        conn.nonblocking = 0
        result = conn.exec_(f"START_REPLICATION PHYSICAL {format_lsn(flushed)}".encode())
        if result.status == ExecStatus.COPY_BOTH:
            _confirm_wal(conn, flushed)
        return result.error_message.decode(errors="replace").strip() or "the WAL stream has ended"
    except psycopg.Error as error:
        return sql.error_text(error)
    finally:
        conn.finish()


def _confirm_wal(conn: PGconn, flushed: int) -> None:
    """Confirm `flushed`, and then all WAL that arrives. A primary sends only flushed WAL."""
    incoming = select.poll()
    incoming.register(conn.socket, select.POLLIN)
    while True:
        size, message = conn.get_copy_data(1)
        if size < 0:
            return
        if size == 0:
            conn.put_copy_data(_REPLY.pack(b"r", flushed, flushed, flushed, 0, False))
            conn.flush()
            incoming.poll(REPEAT_EVERY_MS)
            conn.consume_input()
        elif bytes(message[:1]) == b"w":
            start = _WAL_HEADER.unpack_from(message)[1]
            flushed = start + size - _WAL_HEADER.size

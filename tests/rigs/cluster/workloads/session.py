"""Wraps a client's connection, so that each call has a timeout and is ok, failed or unknown.

A call that times out is abandoned, because psycopg's cancellation waits for a server that may be
frozen. Only with `Timeouts.cancel_s` is a cancel request sent, beside the call.
"""

import asyncio
import contextlib
import time
from collections.abc import Awaitable, Callable, Coroutine
from dataclasses import dataclass
from typing import Any

import psycopg
from psycopg import errors
from psycopg.pq import TransactionStatus

from pgregent.operations.drill.session import DefiniteError, InDoubtError
from pgregent.postgres.connections.sql import hang_up

Connection = psycopg.AsyncConnection[Any]
Connect = Callable[[], Awaitable[Connection]]
Row = tuple[Any, ...]
FAILURES = (psycopg.Error, OSError)  # TimeoutError is an OSError.

# A standby's own timeline says nothing. A server without a name is known by its address.
_WHERE = """SELECT
    CASE WHEN pg_is_in_recovery() THEN NULL
         ELSE left(pg_walfile_name(pg_current_wal_insert_lsn()), 8) END,
    coalesce(nullif(current_setting('cluster_name'), ''),
             concat(inet_server_addr(), ':', inet_server_port()))"""
# The only errors of a COMMIT of which it is certain that they rolled back.
_ROLLED_BACK = (errors.SerializationFailure, errors.DeadlockDetected)
_HANG_UP_S = 0.5


@dataclass(frozen=True, slots=True)
class Timeouts:
    """Seconds to wait for a session, for an answer, and at most before trying again. With
    `cancel_s`, a COMMIT gets a cancel request at that interval, as from a driver's timeout."""

    connect_s: float
    answer_s: float
    pause_s: float = 0.1
    cancel_s: float | None = None


class Session:
    """A connection, with the name and the timeline of its server. All statements between two calls
    of `renew` share one timeout of `answer_s` seconds."""

    def __init__(self, conn: Connection, answer_s: float, cancel_s: float | None = None) -> None:
        self._conn = conn
        self._answer_s = answer_s
        self._cancel_s = cancel_s
        self._warnings: list[str] = []
        self._deadline = 0.0
        self.timeline: int | None = None
        self.node = ""
        conn.prepare_threshold = None
        conn.add_notice_handler(self._on_notice)

    def _on_notice(self, diagnostic: errors.Diagnostic) -> None:
        if diagnostic.severity_nonlocalized == "WARNING":
            self._warnings.append(diagnostic.message_primary or "a warning")

    def renew(self) -> None:
        """Restart the response timeout."""
        self._deadline = time.monotonic() + self._answer_s

    async def greet(self) -> None:
        """Read the server's name and timeline. Once is enough, because a primary keeps its role and
        its timeline until the session ends."""
        self.renew()
        await self._conn.set_autocommit(True)
        ((timeline, self.node),) = await self.query(_WHERE)
        self.timeline = None if timeline is None else int(timeline, 16)

    async def query(self, text: str, *arguments: object) -> list[Row]:
        """Run one statement, and return its rows. Raises psycopg.Error or TimeoutError."""

        async def work() -> list[Row]:
            cursor = await self._conn.execute(text.encode(), arguments or None)
            return [tuple(row) for row in await cursor.fetchall()] if cursor.description else []

        return await self._bounded(work())

    async def commit(self) -> None:
        """Commit. Raise DefiniteError after a rollback, and InDoubtError if the outcome is
        unknown."""
        self._warnings.clear()
        self.renew()

        async def work() -> str | None:
            return (await self._conn.execute("COMMIT")).statusmessage

        cancelling = asyncio.create_task(self._cancel_repeatedly())
        try:
            status = await self._bounded(work())
        except FAILURES as error:
            if isinstance(error, _ROLLED_BACK) and self.status() == TransactionStatus.IDLE:
                raise DefiniteError(describe(error)) from error
            raise InDoubtError(describe(error)) from error
        finally:
            cancelling.cancel()
        if status != "COMMIT":
            raise DefiniteError(f"COMMIT was answered by {status}")
        if self._warnings:
            raise InDoubtError(self._warnings[0])

    async def _cancel_repeatedly(self) -> None:
        while self._cancel_s is not None:
            await asyncio.sleep(self._cancel_s)
            with contextlib.suppress(*FAILURES):
                await self._conn.cancel_safe(timeout=self._cancel_s)

    def status(self) -> TransactionStatus:
        """Return the session's transaction status, which is UNKNOWN if the connection is lost."""
        return self._conn.info.transaction_status

    async def close(self) -> None:
        """Close without waiting for the server."""
        with contextlib.suppress(psycopg.Error):
            await self._conn.close()

    async def _bounded[T](self, work: Coroutine[Any, Any, T]) -> T:
        task = asyncio.ensure_future(work)
        done: set[asyncio.Task[T]] = set()
        try:
            left_s = max(0.0, self._deadline - time.monotonic())
            done, _ = await asyncio.wait({task}, timeout=left_s)
        finally:
            if not done:
                task.add_done_callback(_discard)
                hang_up(self._conn)
                await asyncio.wait({task}, timeout=_HANG_UP_S)
        if not done:
            raise TimeoutError(f"no answer within {self._answer_s:g} s")
        return task.result()


async def open_session(connect: Connect, timeouts: Timeouts, stop: asyncio.Event) -> Session:
    """Connect and identify the server, or raise one of FAILURES. Setting `stop` ends the wait."""
    attempt = asyncio.ensure_future(connect())
    stopped = asyncio.ensure_future(stop.wait())
    both: set[asyncio.Future[Any]] = {attempt, stopped}
    try:
        await asyncio.wait(both, timeout=timeouts.connect_s, return_when=asyncio.FIRST_COMPLETED)
    finally:
        stopped.cancel()
        if not attempt.done():
            attempt.add_done_callback(_discard)
            attempt.cancel()
    if not attempt.done():
        raise TimeoutError(f"no connection within {timeouts.connect_s:g} s, or stopped")
    session = Session(attempt.result(), timeouts.answer_s, timeouts.cancel_s)
    try:
        await session.greet()
    except BaseException:
        await session.close()
        raise
    return session


def describe(error: Exception) -> str:
    """Return the first line of an error, without what the client had sent."""
    primary = error.diag.message_primary if isinstance(error, psycopg.Error) else None
    lines = (primary or str(error)).strip().splitlines()
    return lines[0] if lines else type(error).__name__


def _discard(task: asyncio.Future[Any]) -> None:
    # Ignore the error of an abandoned call, and close a connection that was opened too late.
    if task.cancelled() or task.exception() is not None:
        return
    if isinstance(conn := task.result(), psycopg.AsyncConnection):
        conn.pgconn.finish()

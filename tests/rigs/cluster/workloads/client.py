"""Runs a client's transactions one after another, and reconnects when its session breaks."""

import asyncio
import time
from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from typing import Any, TypedDict

from psycopg.pq import TransactionStatus

from pgregent.operations.drill.history import Outcome
from pgregent.operations.drill.session import DefiniteError, InDoubtError
from tests.rigs.cluster.workloads.session import (
    FAILURES,
    Connect,
    Row,
    Session,
    Timeouts,
    describe,
    open_session,
)

_REPAIRABLE = (TransactionStatus.IDLE, TransactionStatus.INERROR, TransactionStatus.INTRANS)


class Facts(TypedDict):
    """The outcome fields of each record in a history."""

    start: float
    end: float
    outcome: Outcome
    timeline: int | None
    node: str
    detail: str


@dataclass(frozen=True, slots=True)
class Done[T]:
    """The result of a transaction. `value` is what its body returned, or None if the body
    failed."""

    facts: Facts
    value: T | None

    @property
    def outcome(self) -> Outcome:
        """Return ok, fail or unknown."""
        return self.facts["outcome"]


class Client:
    """One client of a workload. A single task uses it, as an async context manager.

    Unless `standby` is set, an operation fails if the server is a standby. Once `stop` is set, the
    client no longer waits for a connection.
    """

    def __init__(
        self, connect: Connect, timeouts: Timeouts, stop: asyncio.Event, standby: bool = False
    ) -> None:
        self._connect = connect
        self._timeouts = timeouts
        self._stop = stop
        self._standby = standby
        self._session: Session | None = None

    async def __aenter__(self) -> Client:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self._close()

    async def transact[T](self, isolation: str, body: Callable[[Session], Awaitable[T]]) -> Done[T]:
        """Run `body` between BEGIN and COMMIT. If it raises one of FAILURES, roll back."""
        start, value = time.monotonic(), None
        try:
            session = await self._ready()
            session.renew()
            await session.query(f"BEGIN ISOLATION LEVEL {isolation}")
            value = await body(session)
            start = time.monotonic()
            await session.commit()
        except InDoubtError as error:
            return await self._not_done("unknown", start, value, str(error))
        except DefiniteError as error:
            return await self._not_done("fail", start, value, str(error))
        except FAILURES as error:  # COMMIT was never sent.
            return await self._not_done("fail", start, value, describe(error))
        return _ok(session, start, value)

    async def select(self, text: str, *arguments: object) -> Done[list[Row]]:
        """Run one SELECT as its own transaction. The outcome is "ok" or "fail", never "unknown"."""
        start = time.monotonic()
        try:
            session = await self._ready()
            session.renew()
            start = time.monotonic()
            rows = await session.query(text, *arguments)
        except DefiniteError as error:
            return await self._not_done("fail", start, None, str(error))
        except FAILURES as error:
            return await self._not_done("fail", start, None, describe(error))
        return _ok(session, start, rows)

    async def _ready(self) -> Session:
        if self._session is None:
            self._session = await open_session(self._connect, self._timeouts, self._stop)
            if self._session.timeline is None and not self._standby:
                raise DefiniteError(f"{self._session.node} is a standby")
        return self._session

    async def _not_done(self, outcome: Outcome, start: float, value: Any, detail: str) -> Done[Any]:
        end = time.monotonic()
        await self._repair(outcome)
        facts = Facts(start=start, end=end, outcome=outcome, timeline=None, node="", detail=detail)
        return Done(facts, value)

    async def _repair(self, outcome: Outcome) -> None:
        session = self._session
        if session is None:
            return
        wrong_server = session.timeline is None and not self._standby
        if outcome == "unknown" or wrong_server or session.status() not in _REPAIRABLE:
            await self._close()
        elif session.status() != TransactionStatus.IDLE:
            try:
                session.renew()
                await session.query("ROLLBACK")
            except FAILURES:
                await self._close()

    async def _close(self) -> None:
        session, self._session = self._session, None
        if session is not None:
            await session.close()


def _ok[T](session: Session, start: float, value: T) -> Done[T]:
    facts = Facts(
        start=start,
        end=time.monotonic(),
        outcome="ok",
        timeline=session.timeline,
        node=session.node,
        detail="",
    )
    return Done(facts, value)

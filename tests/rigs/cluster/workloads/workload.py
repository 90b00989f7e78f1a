"""Defines a workload: clients that run until they are stopped, and a check of their history."""

import asyncio
import contextlib
import secrets
import time
from abc import ABC, abstractmethod
from collections.abc import Awaitable, Callable, Coroutine, Mapping, Sequence
from random import Random
from typing import Any, cast

from tests.rigs.cluster.checkers import Answered, terms
from tests.rigs.cluster.workloads.client import Client, Done, Facts
from tests.rigs.cluster.workloads.session import Connect, Session, Timeouts

Turn = Callable[[Client], Awaitable[bool]]
Work = Coroutine[Any, Any, None]
# Clients with short timeouts soon notice that a fault has healed, whereas TCP resends a lost packet
# only after seconds. The last client waits for as long as the entry point holds it.
TIMEOUTS = (
    Timeouts(connect_s=1.0, answer_s=1.0),
    Timeouts(connect_s=1.3, answer_s=1.3),
    Timeouts(connect_s=2.0, answer_s=5.0),
    Timeouts(connect_s=20.0, answer_s=5.0),
)
# A standby refuses each insert: ask it seldom. One that was primary keeps its session.
DIRECT = Timeouts(connect_s=1.0, answer_s=2.0, pause_s=0.5)
LEASE_S = 5.0
# The guard of a cut-off primary needs a moment to stop it, on a busy machine too.
LEASE_ALLOWED_S = LEASE_S + 1.0
_LONG_TIMEOUTS = Timeouts(connect_s=5.0, answer_s=10.0)
_PREPARE_S = 30.0
_PAUSE_S = 0.02


class Workload(ABC):
    """The base class of the workloads. Each instance has tables with unique names.

    `connect_rw` and `connect_ro` connect through the entry points, and `direct` has such a function
    for each node. They return a new connection, or raise psycopg.Error or OSError. They need no
    timeouts of their own.
    """

    def __init__(
        self,
        connect_rw: Connect,
        connect_ro: Connect,
        random: Random,
        direct: Mapping[str, Connect] | None = None,
    ) -> None:
        self.connect_rw = connect_rw
        self.connect_ro = connect_ro
        self.random = random
        self.direct = dict(direct or {})
        self.stale: list[str] = []
        self.suffix = secrets.token_hex(4)

    @property
    @abstractmethod
    def history(self) -> Sequence[Answered]:
        """Return a record of each operation that a client tried, in the order in which they
        ended."""

    @property
    @abstractmethod
    def writes(self) -> Sequence[Answered]:
        """Return the records of the operations that wrote, or tried to."""

    @property
    def acked_times(self) -> list[float]:
        """Return when a write through the entry point was acknowledged (monotonic seconds)."""
        return sorted(op.end for op in self.writes if op.outcome == "ok")

    @property
    def unknown(self) -> int:
        """Return the number of operations whose outcome is unknown."""
        return sum(op.outcome == "unknown" for op in self.history)

    async def setup(self) -> None:
        """Create the tables. Raise AssertionError if that does not succeed within 30 s."""
        await self._insist("setup", self.connect_rw, self.prepare)

    async def run(self, stop: asyncio.Event) -> None:
        """Run the clients until `stop` is set. They then end within 12 s, and usually at once. Call
        this only once."""
        async with asyncio.TaskGroup() as group:
            for client in self.clients(stop):
                group.create_task(client)

    async def finish(self, connect_primary: Connect) -> list[str]:
        """Read the final data on the primary, and return the violations.

        Call this once, after the faults are healed. It raises AssertionError if the data cannot be
        read within 30 s.
        """
        found = await self._insist("the last reads", connect_primary, self.verdict)
        return terms(self.writes) + found

    @abstractmethod
    async def prepare(self, session: Session) -> None:
        """Create the tables. This may be called again, even after it has succeeded."""

    @abstractmethod
    def clients(self, stop: asyncio.Event) -> Sequence[Work]:
        """Return a coroutine for each client. They are run concurrently."""

    @abstractmethod
    async def verdict(self, session: Session) -> list[str]:
        """Compare the final data with the history, and return the violations."""

    async def repeat(
        self,
        connect: Connect,
        timeouts: Timeouts,
        stop: asyncio.Event,
        turn: Turn,
        standby: bool = False,
    ) -> None:
        """Run one client, which calls `turn` until `stop` is set. `turn` returns whether its
        operation succeeded, and the client pauses longer after a failure."""
        async with Client(connect, timeouts, stop, standby) as client:
            while not stop.is_set():
                served = await turn(client)
                longest = _PAUSE_S if served else timeouts.pause_s
                with contextlib.suppress(TimeoutError):
                    async with asyncio.timeout(self.random.uniform(0, longest)):
                        await stop.wait()

    async def _insist[T](
        self, what: str, connect: Connect, body: Callable[[Session], Awaitable[T]]
    ) -> T:
        deadline = time.monotonic() + _PREPARE_S
        never = asyncio.Event()
        async with Client(connect, _LONG_TIMEOUTS, never) as client:
            while True:
                done: Done[T] = await client.transact("REPEATABLE READ", body)
                if done.outcome == "ok":
                    return cast(T, done.value)
                if time.monotonic() > deadline:
                    raise AssertionError(f"{what}: not within {_PREPARE_S:g} s ({done.facts})")
                await asyncio.sleep(_LONG_TIMEOUTS.pause_s)


def final_moment(session: Session) -> Facts:
    """Return the outcome fields for a successful read just now, after all clients' operations."""
    now = time.monotonic()
    return Facts(
        start=now,
        end=now,
        outcome="ok",
        timeline=session.timeline,
        node=session.node,
        detail="the last read",
    )

"""What all network DCS clients share: one connection at a time, reconnecting, limits on calls.

An adapter subclasses NetworkDcs and Watcher, and implements Link. A link is never reconnected and
a request never moves to another link, so a write reaches the server it was sent to, or none.
"""

import asyncio
import logging
import random
import time
from abc import ABC, abstractmethod
from collections.abc import AsyncIterator, Callable, Generator, Sequence
from contextlib import contextmanager, suppress
from itertools import cycle
from typing import Generic, Protocol, Self, TypeVar

from pgregent.adapters import dns
from pgregent.adapters.dcs.address import host_of
from pgregent.core.errors import Unavailable
from pgregent.ports.dcs import CasResult, CasUnknown

CALL_TIMEOUT_S = 1.2
CONNECT_TIMEOUT_S = 2.0
IO_TIMEOUT_S = 1.0
"""The longest wait for an address, a TCP connection, a handshake or the rest of a message."""
CLOSE_TIMEOUT_S = 0.3
RETRY_S = 0.2
CALLS_MAX = 32

log = logging.getLogger("pgregent")


class OutcomeUnknown(Exception):
    """A request may have taken effect: its reply is missing or inconclusive."""


class Link(Protocol):
    """One connection to one server, used until its first failure."""

    name: str
    """The kind of DCS and the server's address, for messages."""
    ended: asyncio.Event
    retry_s: float
    """The total pause in one round over all servers, if they all fail like this one."""

    @property
    def why(self) -> str:
        """`name`, and why the connection failed or ended."""
        ...

    async def connect(self) -> None:
        """Connect and authenticate. Raises Unavailable."""

    def end(self, why: str) -> None:
        """Drop the connection at once; nothing more is sent."""

    async def close(self) -> None:
        """Close the connection, which may have ended already, within a bounded time."""


L = TypeVar("L", bound=Link)
C = TypeVar("C")


class Watcher(ABC, Generic[L]):
    """The state of one `watch`, which moves from link to link."""

    def __init__(self) -> None:
        self.changed = asyncio.Event()
        self.complete = asyncio.Event()
        """Set while the server's watches are in place."""

    @abstractmethod
    def start(self, link: L) -> None:
        """Watch on `link`; then set `complete`, and `changed` for any missed changes."""

    @abstractmethod
    def stop(self) -> None:
        """Stop watching."""


class NetworkDcs(ABC, Generic[L, C]):
    """A client that uses one server at a time, through a link of type L and calls of type C.

    Every call ends within CALL_TIMEOUT_S; if the server has not answered by then, the client moves
    to the next one. With CALLS_MAX calls in progress, further ones raise Unavailable at once.
    """

    def __init__(self, client: str, servers: Sequence[str], link_to: Callable[[str], L]) -> None:
        """Connect, and reconnect until `close`. `client` is the agent's name, for the log."""
        self._client = client
        self._link: L | None = None
        self._failure = "not connected yet"
        self._connected = asyncio.Event()
        self._watchers: list[Watcher[L]] = []
        self._calls = 0
        self._closed = False
        shuffled = random.sample(servers, len(servers))
        self._connecting = asyncio.create_task(self._keep_connected(shuffled, link_to))

    @abstractmethod
    def _new_call(self, link: L, deadline: float) -> C:
        """Return the context of one call; `deadline` is in time.monotonic() seconds."""

    @abstractmethod
    def _new_watcher(self, prefix: str) -> Watcher[L]: ...

    @abstractmethod
    async def _cas(self, call: C, key: str, expected_version: int, value: bytes) -> CasResult:
        """Send the write at most once. Raises OutcomeUnknown, or Unavailable if nothing is
        stored."""

    async def cas(self, key: str, expected_version: int, value: bytes) -> CasResult:
        with self._call() as call:
            try:
                return await self._cas(call, key, expected_version, value)
            except OutcomeUnknown as error:
                return CasUnknown(str(error))

    async def watch(self, prefix: str) -> AsyncIterator[None]:
        watcher = self._new_watcher(prefix)
        self._watchers.append(watcher)
        try:
            if self._link is not None:
                watcher.start(self._link)
                await _wait_briefly(watcher.complete)
            while not self._closed:
                watcher.changed.clear()
                yield None
                await watcher.changed.wait()
        finally:
            watcher.stop()
            self._watchers.remove(watcher)

    async def close(self) -> None:
        self._closed = True
        self._failure = "the client is closed"
        self._connecting.cancel()
        for watcher in self._watchers:
            watcher.stop()
            watcher.changed.set()
        link, self._link = self._link, None
        if link is not None:
            await link.close()
        await asyncio.wait([self._connecting], timeout=CLOSE_TIMEOUT_S)

    async def _await_connection(self) -> Self:
        """Return this client once it is connected, or after CALL_TIMEOUT_S."""
        try:
            await _wait_briefly(self._connected)
        except BaseException:
            await self.close()
            raise
        return self

    async def _keep_connected(self, servers: Sequence[str], link_to: Callable[[str], L]) -> None:
        logged: set[str] = set()
        dns.prefetch(map(host_of, servers))
        for server in cycle(servers):
            link = link_to(server)
            try:
                await link.connect()
            except Unavailable as error:
                self._failure = error.reason
                if self._failure not in logged:
                    log.warning("%s: could not connect to %s", self._client, self._failure)
                    logged.add(self._failure)
                await link.close()
                await asyncio.sleep(link.retry_s / len(servers))
                continue
            except asyncio.CancelledError:
                link.end("closed")
                await link.close()
                raise
            log.info("%s: connected to %s", self._client, link.name)
            self._link = link
            for watcher in self._watchers:
                watcher.start(link)
            self._connected.set()
            await link.ended.wait()
            self._link = None
            self._failure = link.why
            logged.clear()
            log.warning("%s: lost the connection to %s", self._client, self._failure)
            await link.close()

    @contextmanager
    def _call(self) -> Generator[C]:
        """Run one call on the current link, or raise Unavailable before anything is sent.

        OutcomeUnknown from the block becomes Unavailable: only `cas` distinguishes the two.
        """
        if self._link is None or self._link.ended.is_set():
            raise Unavailable("dcs", self._failure if self._link is None else self._link.why)
        if self._calls >= CALLS_MAX:
            raise Unavailable("dcs", f"{CALLS_MAX} requests are already in progress")
        self._calls += 1
        try:
            yield self._new_call(self._link, time.monotonic() + CALL_TIMEOUT_S)
        except OutcomeUnknown as error:
            raise Unavailable("dcs", str(error)) from None
        finally:
            self._calls -= 1


def version_number(generation: int, write_id: int) -> int:
    """Return a key's version. `generation` counts how often the DCS was found emptied or restored,
    which makes it reuse the 64-bit ids of its writes; versions still only grow."""
    return (generation << 64) + write_id


async def _wait_briefly(event: asyncio.Event) -> None:
    with suppress(TimeoutError):
        async with asyncio.timeout(CALL_TIMEOUT_S):
            await event.wait()

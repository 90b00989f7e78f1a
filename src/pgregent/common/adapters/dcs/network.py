"""What all network DCS clients share: one connection at a time, reconnecting, limits on calls.

An adapter subclasses NetworkDcs and Watcher, and implements Link. A link is never reconnected and
a request never moves to another link, so a write reaches the server it was sent to, or none.
"""

import asyncio
import logging
import math
import random
import time
from abc import ABC, abstractmethod
from collections.abc import AsyncIterator, Callable, Generator, Sequence
from contextlib import contextmanager
from typing import NamedTuple, Protocol, Self
from urllib.parse import urlsplit

from pgregent.common.adapters import dns
from pgregent.common.periodic.tasks import start_lasting_task
from pgregent.common.ports.dcs import CasResult, CasUnknown, Dcs
from pgregent.common.ports.time_limits import time_limit
from pgregent.common.utilities.asyncio_tasks import wait_at_most
from pgregent.core.errors import Unavailable

CALL_TIMEOUT_S = 1.2
"""The limit of a call, unless the server is far away: see CallLimit."""
CALL_ROUND_TRIPS = 8
"""A call may need a new connection with TLS, several requests, and the server's own round trips."""
LONGEST_CALL_S = 3.0
CONNECT_TIMEOUT_S = 3.5
"""With TLS and a login, connecting takes about ten round trips."""
LONGEST_CONNECT_S = 20.0
"""Whatever the timeout factor is: attempts overlap, and each holds a socket."""
IO_TIMEOUT_S = 1.0
"""The longest wait for an address, a TCP connection, a handshake or the rest of a message."""
CLOSE_TIMEOUT_S = 0.3
RETRY_S = 0.2
REDIAL_S = 0.4
"""The interval between attempts on a server that does not answer. They overlap, because after a
fault neither TCP nor the server takes up an earlier one soon."""
RETURN_S = 10.0
"""The interval between attempts to return to a server on this host."""
IDLE_POLL_S = 0.01
CALLS_MAX = 32

log = logging.getLogger("pgregent")


class OutcomeUnknown(Exception):
    """A request may have taken effect: its reply is missing or inconclusive."""


@contextmanager
def as_unavailable(*errors: type[Exception]) -> Generator[None]:
    """Turn these errors into Unavailable. Not for OutcomeUnknown of a CAS that was sent."""
    try:
        yield
    except errors as error:
        raise Unavailable("dcs", str(error)) from None


def connect_timeout() -> float:
    """Return the seconds that one attempt to connect may take."""
    return min(time_limit(CONNECT_TIMEOUT_S), LONGEST_CONNECT_S)


def io_timeout() -> float:
    """Return the seconds that one step of an attempt, or the rest of a message, may take."""
    return min(time_limit(IO_TIMEOUT_S), LONGEST_CONNECT_S)


class CallLimit:
    """How long a call on one link may take, judging by the link's fastest response."""

    def __init__(self) -> None:
        self._fastest_s = math.inf

    def note_response(self, asked_at: float) -> None:
        self._fastest_s = min(self._fastest_s, time.monotonic() - asked_at)

    @property
    def seconds(self) -> float:
        for_distance = min(CALL_ROUND_TRIPS * self._fastest_s, LONGEST_CALL_S)
        return time_limit(max(CALL_TIMEOUT_S, for_distance))


class Link(Protocol):
    """One connection to one server, used until its first failure."""

    name: str
    """The kind of DCS and the server's address, for messages."""
    ended: asyncio.Event
    retry_s: float
    """If `connect` has failed: the time from its start to the next attempt on this server."""
    limit: CallLimit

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


class Call[L: Link](NamedTuple):
    """One call's link, and its deadline in time.monotonic() seconds."""

    link: L
    deadline: float


class Watcher[L: Link](ABC):
    """The state of one `watch`, which moves from link to link."""

    def __init__(self, prefix: str) -> None:
        self.prefix = prefix
        self.changed = asyncio.Event()
        self.complete = asyncio.Event()
        """Set while the server's watches are in place."""
        self.value: bytes | None = None
        """The value of the key `prefix` that came with a change, until it is yielded."""

    @abstractmethod
    def start(self, link: L) -> None:
        """Watch on `link`; then set `complete`, and `changed` for any missed changes."""

    @abstractmethod
    def stop(self) -> None:
        """Stop watching."""


class TaskWatcher[L: Link](Watcher[L]):
    """A watcher that follows each link in a task."""

    _task: asyncio.Task[None] | None = None

    def start(self, link: L) -> None:
        self.stop()
        self.complete.clear()
        self._task = start_lasting_task("watching the DCS", lambda: self._follow(link))

    def stop(self) -> None:
        if self._task is not None:
            self._task.cancel()

    @abstractmethod
    async def _follow(self, link: L) -> None:
        """Watch until the link ends."""


class NetworkDcs[L: Link](Dcs):
    """A client that uses one server at a time, through a link of type L.

    Every call ends within the link's limit. If the server has not answered by then, the client
    tries all servers in parallel, and takes the first that is part of a majority. It prefers one on
    this host, which is the nearest, and is not lost with another host. With CALLS_MAX calls in
    progress, further ones raise Unavailable at once.

    An adapter may learn further servers. They never delay an attempt on a given one.
    """

    def __init__(self, client: str, servers: Sequence[str], link_to: Callable[[str], L]) -> None:
        """`client` is the agent's name, for the log."""
        self._client = client
        self._servers = random.sample(servers, len(servers))
        self._learned: Sequence[str] = ()
        self._new_link = link_to
        self._link: L | None = None
        self._server = ""
        """The server of the current link, or of the last one."""
        self._retry_at: dict[str, float] = {}
        """For each server on which an attempt has failed, when the next may begin."""
        self._logged: set[str] = set()
        self._failure = "not connected yet"
        self._connected = asyncio.Event()
        self._tried_all = asyncio.Event()
        """Set once a server has answered, or each has failed."""
        self._watchers: list[Watcher[L]] = []
        self._calls = 0
        self._closed = False

    async def open(self, *, wait_for_dns: bool = False) -> Self:
        """Connect, and reconnect until `close`. Returns once there is a link, or after
        CALL_TIMEOUT_S. The timeout factor lengthens that only until every server has failed."""
        if wait_for_dns:
            await dns.resolve_first(map(host_of, self._servers))
        self._connecting = start_lasting_task("connecting to the DCS", self._keep_connected)
        await self._wait_or_close(self._connected, CALL_TIMEOUT_S)
        if (longer := time_limit(CALL_TIMEOUT_S) - CALL_TIMEOUT_S) > 0:
            await self._wait_or_close(self._tried_all, longer)
        return self

    async def _keep_learning(self) -> None:
        """Keep `_learned` up to date until cancelled, if this DCS tells its servers."""

    @abstractmethod
    def _new_watcher(self, prefix: str) -> Watcher[L]: ...

    @abstractmethod
    async def _cas(self, call: Call[L], key: str, expected_version: int, value: bytes) -> CasResult:
        """Send the write at most once. Raises OutcomeUnknown, or Unavailable if nothing is
        stored."""

    async def cas(self, key: str, expected_version: int, value: bytes) -> CasResult:
        with self._call() as call:
            try:
                return await self._cas(call, key, expected_version, value)
            except OutcomeUnknown as error:
                return CasUnknown(str(error))

    async def watch(self, prefix: str) -> AsyncIterator[bytes | None]:
        watcher = self._new_watcher(prefix)
        self._watchers.append(watcher)
        try:
            if self._link is not None:
                watcher.start(self._link)
                await wait_at_most(watcher.complete, self._link.limit.seconds)
            while not self._closed:
                watcher.changed.clear()
                value = watcher.value
                watcher.value = None
                yield value
                await watcher.changed.wait()
        finally:
            watcher.stop()
            self._watchers.remove(watcher)

    async def close(self) -> None:
        self._closed = True
        self._failure = "the client is closed"
        self._connecting.cancel()
        self._connected.clear()
        for watcher in self._watchers:
            watcher.stop()
            watcher.changed.set()
        link = self._link
        self._link = None
        if link is not None:
            await link.close()
        await asyncio.wait([self._connecting], timeout=CLOSE_TIMEOUT_S)

    async def await_distant_servers(self) -> None:
        """Wait for first attempts that take longer than `open` waits."""
        await self._wait_or_close(self._tried_all, connect_timeout() - time_limit(CALL_TIMEOUT_S))

    async def _wait_or_close(self, event: asyncio.Event, seconds: float) -> None:
        try:
            await wait_at_most(event, seconds)
        except BaseException:
            await self.close()
            raise

    async def _keep_connected(self) -> None:
        dns.prefetch(map(host_of, (*self._servers, *self._learned)))
        async with asyncio.TaskGroup() as group:
            group.create_task(self._return_to_this_host())
            group.create_task(self._keep_learning())
            while True:
                while self._link is None:
                    await self._connect_to_any(group)
                link = self._link
                await link.ended.wait()
                if link is self._link:
                    self._failure = link.why
                    self._link = None
                    self._connected.clear()
                    self._logged.clear()
                    log.warning("%s: lost the connection to %s", self._client, self._failure)
                group.create_task(link.close())

    async def _connect_to_any(self, group: asyncio.TaskGroup) -> None:
        """Dial all servers, each a little later than the one before, until there is a link, or
        other servers have been learned."""
        learned = self._learned
        turns = self._take_turns(self._servers, first=0) | self._take_turns(learned, first=0.5)
        dialers = [group.create_task(self._dial(*turn)) for turn in turns.items()]
        while self._link is None and self._learned == learned:
            await wait_at_most(self._connected, RETURN_S)
        for dialer in dialers:
            dialer.cancel()

    def _take_turns(self, servers: Sequence[str], first: float) -> dict[str, float]:
        """Return the seconds after which each server is dialed; `first` is a part of one turn."""
        # The one that has just failed comes last: it may accept connections, and then stall again.
        order = sorted(servers, key=lambda one: (one == self._server, not _is_local(one)))
        return {one: (first + place) * REDIAL_S / len(order) for place, one in enumerate(order)}

    async def _dial(self, server: str, after_s: float) -> None:
        await asyncio.sleep(after_s)
        async with asyncio.TaskGroup() as group:
            while True:
                attempt = group.create_task(self._attempt(server))
                await asyncio.wait([attempt], timeout=REDIAL_S)
                await asyncio.sleep(self._retry_at.get(server, 0.0) - time.monotonic())

    async def _return_to_this_host(self) -> None:
        while True:
            await asyncio.sleep(RETURN_S)
            for server in filter(_is_local, (*self._servers, *self._learned)):
                if self._link is not None and not _is_local(self._server):
                    await self._attempt(server, replaces=self._link)

    async def _attempt(self, server: str, replaces: L | None = None) -> None:
        """Connect once, and use the link unless another has come first."""
        link = self._new_link(server)
        began = time.monotonic()
        try:
            await link.connect()
            # Ending a link would leave the outcomes of its calls unknown.
            while replaces is not None and self._calls:  # noqa: ASYNC110 (rare, and not urgent)
                await asyncio.sleep(IDLE_POLL_S)
            if self._link is replaces and not (link.ended.is_set() or self._closed):
                self._use(server, link)
        except Unavailable as error:
            self._note_failure(server, error.reason, began + link.retry_s)
        finally:
            if link is not self._link:
                link.end("closed")
                await link.close()

    def _use(self, server: str, link: L) -> None:
        log.info("%s: connected to %s", self._client, link.name)
        before = self._link
        self._link = link
        self._server = server
        for watcher in self._watchers:
            watcher.start(link)
        if before is not None:
            before.end("replaced by the server on this host")
        self._connected.set()
        self._tried_all.set()

    def _note_failure(self, server: str, reason: str, retry_at: float) -> None:
        if server in self._servers:
            self._failure = reason
        self._retry_at[server] = max(retry_at, self._retry_at.get(server, 0.0))
        if self._retry_at.keys() >= {*self._servers, *self._learned}:
            self._tried_all.set()
        if reason not in self._logged:
            log.warning("%s: could not connect to %s", self._client, reason)
            self._logged.add(reason)

    @contextmanager
    def _call(self) -> Generator[Call[L]]:
        """Run one call on the current link, or raise Unavailable before anything is sent.

        OutcomeUnknown from the block becomes Unavailable: only `cas` distinguishes the two.
        """
        if self._link is None or self._link.ended.is_set():
            raise Unavailable("dcs", self._failure if self._link is None else self._link.why)
        if self._calls >= CALLS_MAX:
            raise Unavailable("dcs", f"{CALLS_MAX} requests are already in progress")
        self._calls += 1
        try:
            with as_unavailable(OutcomeUnknown):
                yield Call(self._link, time.monotonic() + self._link.limit.seconds)
        finally:
            self._calls -= 1


def version_number(generation: int, write_id: int) -> int:
    """Return a key's version. `generation` counts how often the DCS was found emptied or restored,
    which makes it reuse the 64-bit ids of its writes; versions still only grow."""
    return (generation << 64) + write_id


def host_of(server: str) -> str:
    """Return the host of a host:port, or of a URL."""
    return urlsplit(server if "//" in server else f"//{server}").hostname or ""


def _is_local(server: str) -> bool:
    return dns.is_this_host(host_of(server))

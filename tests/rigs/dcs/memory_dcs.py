"""Implements the DCS port in memory. Several clients share a store, and tests can inject faults."""

import asyncio
from collections.abc import AsyncIterator, Mapping
from dataclasses import dataclass
from enum import Enum

from pgregent.common.ports.dcs import CasConflict, CasDone, CasResult, CasUnknown, Versioned
from pgregent.core.errors import Unavailable


class Landing(Enum):
    """When a CAS whose reply is lost takes effect."""

    NOW = "now"
    LATER = "later"
    NEVER = "never"


@dataclass(frozen=True, slots=True)
class Snapshot:
    """The contents of a store at one moment."""

    entries: Mapping[str, Versioned]
    last_version: int


@dataclass(frozen=True, slots=True)
class _Write:
    key: str
    expected_version: int | None
    value: bytes


class MemoryStore:
    """The data that the clients share. Create one `MemoryDcs(store)` for each agent."""

    def __init__(self) -> None:
        self.entries: dict[str, Versioned] = {}
        self.last_version = 0
        self.clients: list[MemoryDcs] = []

    def snapshot(self) -> Snapshot:
        """Return what is stored now, for a later `restore`."""
        return Snapshot(dict(self.entries), self.last_version)

    def restore(self, snapshot: Snapshot | None = None) -> None:
        """Reset the keys and their versions to a snapshot. Without one, empty the store."""
        past = snapshot or Snapshot({}, 0)
        self.entries = dict(past.entries)
        self.last_version = past.last_version
        for client in self.clients:
            client.wake()

    def apply(self, write: _Write) -> CasResult:
        current = self.entries.get(write.key)
        if write.expected_version not in (None, current.version if current else 0):
            return CasConflict()
        self.last_version += 1
        self.entries[write.key] = Versioned(write.value, self.last_version)
        for client in self.clients:
            client.wake(write.key)
        return CasDone(self.last_version)


@dataclass(frozen=True, slots=True, eq=False)
class _Watcher:
    prefix: str
    changed: asyncio.Event


class MemoryDcs:
    """One client of a MemoryStore. Its faults affect no other client, like faults of its network.

    While the client is frozen, a call times out after `timeout_s`.
    """

    def __init__(self, store: MemoryStore | None = None, timeout_s: float = 1.2) -> None:
        self._store = store or MemoryStore()
        self._store.clients.append(self)
        self._timeout_s = timeout_s
        self._landing: Landing | None = None
        self._in_flight: list[_Write] = []
        self._unavailable = False
        self._frozen = False
        self._closed = False
        self._reachable = asyncio.Event()
        self._reachable.set()
        self._thawed = asyncio.Event()
        self._thawed.set()
        self._watchers: list[_Watcher] = []

    # --- the port ---

    async def read(self, prefix: str) -> Mapping[str, Versioned]:
        if not await self._answers():
            raise Unavailable("dcs", "no reply")
        return {k: v for k, v in self._store.entries.items() if _is_under(k, prefix)}

    async def cas(self, key: str, expected_version: int, value: bytes) -> CasResult:
        write = _Write(key, expected_version, value)
        if not await self._answers():
            self._in_flight.append(write)
            return CasUnknown("no reply")
        landing, self._landing = self._landing, None
        match landing:
            case None:
                return self._store.apply(write)
            case Landing.NOW:
                self._store.apply(write)
            case Landing.LATER:
                self._in_flight.append(write)
            case Landing.NEVER:
                pass
        return CasUnknown("the reply was lost")

    async def put(self, key: str, value: bytes) -> None:
        write = _Write(key, None, value)
        if not await self._answers():
            self._in_flight.append(write)
            raise Unavailable("dcs", "no reply")
        self._store.apply(write)

    async def remove(self, key: str) -> None:
        if not await self._answers():
            raise Unavailable("dcs", "no reply")
        if self._store.entries.pop(key, None) is not None:
            for client in self._store.clients:
                client.wake(key)

    async def watch(self, prefix: str) -> AsyncIterator[None]:
        watcher = _Watcher(prefix, asyncio.Event())
        self._watchers.append(watcher)
        try:
            while not self._closed:
                watcher.changed.clear()
                yield None
                await watcher.changed.wait()
                await self._reachable.wait()
        finally:
            self._watchers.remove(watcher)

    async def close(self) -> None:
        self._closed = True
        self._unavailable = True
        self._reachable.set()
        self._thawed.set()
        self.wake()
        if self in self._store.clients:
            self._store.clients.remove(self)

    # --- faults ---

    def lose_next_reply(self, landing: Landing) -> None:
        """Answer this client's next CAS with CasUnknown, and apply it now, at `land` or never."""
        self._landing = landing

    def land(self) -> list[CasResult]:
        """Apply the writes that are still in flight, in order, and return the result of each."""
        in_flight, self._in_flight = self._in_flight, []
        return [self._store.apply(write) for write in in_flight]

    def set_unavailable(self, unavailable: bool = True) -> None:
        """Make every call fail at once and without effect, or end that state."""
        self._unavailable = unavailable
        self._reachability_changed()

    def freeze(self) -> None:
        """Answer nothing until `thaw`; writes that timed out meanwhile are applied then."""
        self._frozen = True
        self._thawed.clear()
        self._reachability_changed()

    def thaw(self) -> None:
        """End `freeze`: apply the writes that timed out, and answer calls again."""
        self._frozen = False
        self.land()
        self._thawed.set()
        self._reachability_changed()

    def wake(self, key: str | None = None) -> None:
        """Wake this client's watchers of `key`, or all its watchers if no key is given."""
        for watcher in self._watchers:
            if key is None or _is_under(key, watcher.prefix):
                watcher.changed.set()

    def _reachability_changed(self) -> None:
        if self._unavailable or self._frozen:
            self._reachable.clear()
        elif not self._reachable.is_set():
            self._reachable.set()
            self.wake()

    async def _answers(self) -> bool:
        # A real store never answers within one turn of the event loop.
        await asyncio.sleep(0)
        try:
            async with asyncio.timeout(self._timeout_s):
                await self._thawed.wait()
        except TimeoutError:
            return False
        if self._unavailable:
            raise Unavailable("dcs", "closed" if self._closed else "made unavailable")
        return True


def _is_under(key: str, prefix: str) -> bool:
    return key == prefix or key.startswith(prefix.rstrip("/") + "/")

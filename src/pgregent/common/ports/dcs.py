"""The DCS as the agents use it: reads, writes and a watch, without locks or sessions."""

from collections.abc import AsyncIterator, Mapping
from dataclasses import dataclass
from typing import Protocol


@dataclass(frozen=True, slots=True)
class Versioned:
    """A stored value and its version in the DCS (>= 1, grows with every change of the key)."""

    value: bytes
    version: int


@dataclass(frozen=True, slots=True)
class CasDone:
    """The value was stored; `version` is its version."""

    version: int


@dataclass(frozen=True, slots=True)
class CasConflict:
    """The key had another version; nothing was stored."""


@dataclass(frozen=True, slots=True)
class CasUnknown:
    """No reply: it may be stored, now or later. Reading the old value proves nothing."""

    reason: str


CasResult = CasDone | CasConflict | CasUnknown


class Dcs(Protocol):
    """Every call is bounded by the adapter's own timeout. Keys are full paths ("/service/x/y")."""

    async def read(self, prefix: str) -> Mapping[str, Versioned]:
        """Read all keys under `prefix`, linearizably. Raises Unavailable("dcs", …)."""
        ...

    async def cas(self, key: str, expected_version: int, value: bytes) -> CasResult:
        """Store `value` if the key's version is `expected_version` (0: the key is absent).

        The adapter never retries. It raises Unavailable only if `value` was not and will not be
        stored.
        """
        ...

    async def put(self, key: str, value: bytes) -> None:
        """Store unconditionally. Raises Unavailable (the outcome does not matter to the caller)."""
        ...

    async def remove(self, key: str) -> None:
        """Remove a key that only `put` writes, if it is there. Raises what `put` raises."""
        ...

    def watch(self, prefix: str) -> AsyncIterator[bytes | None]:
        """Yield once at the start and then after changes under `prefix` (changes may be merged).

        If the DCS sends values with its notifications, yield the one that the key `prefix` itself
        has got. It was stored, but may have been replaced since.

        Never raises because the DCS is unreachable: yields when it is reachable again.
        """
        ...

    async def close(self) -> None:
        """Close the connection and stop all tasks."""
        ...

"""Patroni's keys in the DCS, for the tools that read them there. They decide nothing."""

from collections.abc import Collection, Mapping
from dataclasses import dataclass
from typing import Protocol, runtime_checkable


@dataclass(frozen=True, slots=True)
class StoredKey:
    """A key as it was read. `held`: it vanishes when this agent ends."""

    value: bytes
    version: int
    held: bool


@dataclass(frozen=True, slots=True)
class Precondition:
    """Another key, and the version that Dcs.read() last showed of it."""

    key: str
    version: int


class PatroniKeys(Protocol):
    """Every call is bounded in time, and may raise Unavailable("dcs", …): then it is not known
    whether a write took effect."""

    async def read(self, keys: Collection[str]) -> Mapping[str, StoredKey]:
        """Do `keep_alive`, and return those of `keys` that exist. The values may be outdated."""
        ...

    async def keep_alive(self) -> None:
        """Renew the keys that this agent holds. Call this or `read` twice within their TTL."""
        ...

    def set_ttl(self, ttl: int) -> None:
        """Use another TTL, if the DCS supports that. The ephemeral keys then no longer count as
        `held`: put them again before the old TTL ends."""
        ...

    async def put(
        self,
        key: str,
        value: bytes,
        found: StoredKey | None,
        *,
        ephemeral: bool = False,
        guard: Precondition | None = None,
    ) -> bool:
        """Store `value` if the key is still as `found`; `ephemeral`: until this agent ends.

        False: nothing was stored, because that key or the guard has changed since; read again.
        """
        ...

    async def remove(self, key: str, found: StoredKey) -> bool:
        """Remove the key if it is still as `found`; else it stays, and the answer is False."""
        ...


@runtime_checkable
class HasPatroniKeys(Protocol):
    """A DCS that Patroni's tools read, too."""

    def patroni_keys(self, ttl: int) -> PatroniKeys:
        """Patroni's keys; a dead agent's vanish after `ttl` seconds, if the DCS supports that."""
        ...

"""The keys with which members sign and that they accept, while the keys are being changed.

adapters/peers/keys.py derives the keys from a member's file. New ones reach one member after the
other, and agent/key_agreement.py finds out when all members have them.
"""

import asyncio
import math
import time
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Self

EARLIER_S = 86400.0
"""Seconds for which replaced keys are still accepted once all members have the new ones."""
LEARN_EVERY = 1.0
"""The least number of seconds between two readings of the member's file for a new key."""


@dataclass(frozen=True, slots=True, kw_only=True, repr=False)
class Secrets:
    """What the keys are derived from: pgregent.key, and the roles' passwords. Each may be empty."""

    scope: str
    key: str = ""
    replication: str = ""
    superuser: str = ""


@dataclass(frozen=True, slots=True, kw_only=True)
class AgentKeys:
    """The keys of one configuration file. An empty key is never accepted."""

    member: bytes = field(repr=False)
    """Speaks for a member, and signs the requests of commands."""
    watcher: bytes = field(repr=False)
    """Only opens a watcher's connection."""
    is_weak: bool = False
    """Whether the replication password alone may be enough to derive the member's key."""

    @classmethod
    def weak(cls, key: bytes) -> Self:
        """Return the keys with which a watcher's key speaks for a member."""
        return cls(member=key, watcher=key, is_weak=True)

    @property
    def has_weak_form(self) -> bool:
        """Whether members who lack the member's key may still share the watcher's."""
        return self.member != self.watcher


class Keyring:
    """Accepts the keys of this member's file (`own`), the last ones that all members had
    (`agreed`), and earlier ones for a day. While the agreed keys are weak, each watcher's key also
    speaks for a member.

    The file may have changed without a reload. `of_file` reads its keys; None if it cannot."""

    def __init__(
        self,
        own: AgentKeys,
        of_file: Callable[[], AgentKeys | None],
        agreed: AgentKeys | None = None,
    ) -> None:
        self.own = own
        self.agreed = agreed
        self.proved_by = frozenset[str]()
        """The members that have this member's own keys, while others do not."""
        self._inherited = agreed
        self._until: dict[AgentKeys, float] = {}
        self._of_file = of_file
        self._learned_at = -math.inf
        self._learning = asyncio.Lock()

    def renew(self, own: AgentKeys) -> None:
        """Take these as the keys of the member's file. Some members may have only the present ones,
        so those stay until all have agreed on the new ones."""
        if own != self.own:
            self._until[self.own] = math.inf
            self.proved_by = frozenset[str]()
            self.own = own
            if self.is_settled:
                self.agree(own)  # The change was undone.

    def agree(self, agreed: AgentKeys) -> None:
        """Note the keys that all members have. If they are this member's own, the others begin to
        expire. Those that the agent has only inherited from before its start expire at once."""
        if self.agreed is not None and self.agreed != self._inherited:
            self._until[self.agreed] = math.inf
        self.agreed = agreed
        self._inherited = None
        if agreed == self.own:
            last = time.monotonic() + EARLIER_S
            earlier, self._until = self._until, {}
            for keys, until in earlier.items():
                loses_power = keys.is_weak and not agreed.is_weak
                kept = AgentKeys(member=b"", watcher=keys.watcher) if loses_power else keys
                self._until[kept] = min(until, last)

    @property
    def is_settled(self) -> bool:
        """Whether all members have this member's own keys."""
        return self.agreed == self.own

    def accepted(self) -> tuple[bytes, ...]:
        """The keys that speak for a member. The one that most members have comes first."""
        keys = [one.member for one in self._held()]
        if self.agreed is not None and self.agreed.is_weak:
            keys += [one.watcher for one in self._held()]
        return tuple(dict.fromkeys(filter(None, keys)))

    def accepted_of_watchers(self) -> tuple[bytes, ...]:
        """The keys that open a watcher's connection."""
        watchers = filter(None, (one.watcher for one in self._held()))
        return tuple(dict.fromkeys((*self.accepted(), *watchers)))

    def _held(self) -> list[AgentKeys]:
        now = time.monotonic()
        earlier = (keys for keys, until in self._until.items() if until > now)
        return [self.agreed or self.own, self.own, *earlier]

    async def reload(self, *, wait: bool = False) -> None:
        """Read the keys of the member's file, in a thread, and accept them from now on. Soon after
        another reading, do nothing; with `wait`, wait for the next one."""
        async with self._learning:
            last = self._learned_at
        if (pause := last + LEARN_EVERY - time.monotonic()) > 0:
            if not wait:
                return
            await asyncio.sleep(pause)
        async with self._learning:
            if self._learned_at != last:
                return  # Another reading began after this call.
            found = await asyncio.to_thread(self._of_file)
            self._learned_at = time.monotonic()
            if found is not None and found.is_weak and not self.own.is_weak:
                # The file may be incomplete for a moment, so only a reload weakens the key.
                found = AgentKeys(member=b"", watcher=found.watcher)
            if found is not None and found not in self._held():
                self._until[found] = self._learned_at + EARLIER_S


Key = bytes | AgentKeys | Keyring
"""A single key, those of a command's file, or those of a running member, which may change."""


def accepted(key: Key) -> tuple[bytes, ...]:
    """The keys with which members may have signed, in the order in which to try them. A command
    also tries the watcher's key, which may be the only one that it has in common with a member."""
    if isinstance(key, AgentKeys):
        return tuple(dict.fromkeys((key.member, key.watcher)))
    return key.accepted() if isinstance(key, Keyring) else (key,)


def accepted_of_watchers(key: Key) -> tuple[bytes, ...]:
    """The keys with which watchers may have signed."""
    return key.accepted_of_watchers() if isinstance(key, Keyring) else accepted(key)


def better_key(key: Key, used: bytes, peer: str) -> bytes | None:
    """This member's own key, if the peer has it too, and may thus revoke the `used` one."""
    if not isinstance(key, Keyring) or used == key.own.member:
        return None
    return key.own.member if key.is_settled or peer in key.proved_by else None


async def reload_key(key: Key, *, wait: bool = False) -> None:
    """Check the member's file for a new key. Call this if a peer uses no accepted key. A reading
    outlasts a cancelled caller, or anybody could start any number of them."""
    if isinstance(key, Keyring):
        await asyncio.shield(key.reload(wait=wait))


async def key_for_attempt(key: Key, attempt: int) -> bytes:
    """The key to sign with for a peer that has refused `attempt` times: each accepted key in turn.
    Once the peer has refused them all, the member's file is read for a new one."""
    if attempt >= len(accepted(key)):
        await reload_key(key)
    keys = accepted(key)
    return keys[attempt % len(keys)]

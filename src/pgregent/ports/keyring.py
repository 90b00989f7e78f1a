"""The keys with which members sign and that they accept, while the key is being changed.

The key is derived from pgregent.key or the replication password, and a new one reaches one member
after the other.
"""

import asyncio
import time
from collections.abc import Callable

EARLIER_S = 86400.0
"""Seconds for which a key is still accepted after it was replaced."""
LEARN_EVERY = 1.0
"""The least number of seconds between two readings of the member's file for a new key."""


class Keyring:
    """Has the newest key, with which this member signs, and accepts the keys before it for a day.

    It also accepts the key of the member's file, which may have changed without a reload. `of_file`
    reads that key; None if the file cannot be read."""

    def __init__(self, key: bytes, of_file: Callable[[], bytes | None]) -> None:
        self._newest = key
        self._until: dict[bytes, float] = {}
        self._of_file = of_file
        self._learned_at = float("-inf")
        self._learning = asyncio.Lock()
        self.renewed = asyncio.Event()
        """Set by each new key. The task that saves the key clears it."""

    def renew(self, key: bytes) -> None:
        """Sign with `key` from now on."""
        if key != self._newest:
            self._until[self._newest] = time.monotonic() + EARLIER_S
            self._newest = key
            self.renewed.set()

    def revoke(self, key: bytes) -> None:
        """Stop accepting an earlier key."""
        self._until.pop(key, None)

    def accepted(self) -> tuple[bytes, ...]:
        """The keys that are accepted, the newest first."""
        at = time.monotonic()
        earlier = (key for key, until in self._until.items() if until > at)
        return tuple(dict.fromkeys((self._newest, *earlier)))

    async def reload(self, *, wait: bool = False) -> None:
        """Read the key of the member's file, in a thread, and accept it from now on. Soon after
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
            if found is not None and found not in self.accepted():
                self._until[found] = self._learned_at + EARLIER_S


Key = bytes | Keyring
"""A single key, or the keys of a running member, which may change."""


def accepted(key: Key) -> tuple[bytes, ...]:
    """The keys with which others may have signed, this member's newest first."""
    return key.accepted() if isinstance(key, Keyring) else (key,)


def matching_key(key: Key, holds: Callable[[bytes], bool]) -> bytes | None:
    """The accepted key for which `holds` is true."""
    return next(filter(holds, accepted(key)), None)


async def reload_key(key: Key, *, wait: bool = False) -> None:
    """Check the member's file for a new key. Call this if a peer uses no accepted key."""
    if isinstance(key, Keyring):
        await key.reload(wait=wait)


async def key_for_attempt(key: Key, attempt: int) -> bytes:
    """The key to sign with for a peer that has refused `attempt` times: each accepted key in turn.
    Once the peer has refused them all, the member's file is read for a new one."""
    if attempt >= len(accepted(key)):
        await reload_key(key)
    keys = accepted(key)
    return keys[attempt % len(keys)]

"""Patroni's keys in Consul: the ephemeral ones are locked by a session of this agent."""

import time
from collections.abc import Callable, Collection, Sequence
from contextlib import AbstractContextManager

from pgregent.common.adapters.dcs.consul.connection import (
    Conflict,
    Link,
    Message,
    entry_of,
    operation,
)
from pgregent.common.adapters.dcs.network import Call
from pgregent.common.adapters.dcs.versions import Versions
from pgregent.common.ports.patroni_keys import Precondition, StoredKey
from pgregent.core.errors import Unavailable

MIN_TTL_S = 10
"""Consul's default session_ttl_min. It ends a session after twice its TTL."""


class ConsulKeys:
    """Reads and writes Patroni's keys over the link of a ConsulDcs, on which `call` starts a call.

    The session is called `name`, and also ends when one of `checks` fails.
    """

    def __init__(
        self,
        call: Callable[[], AbstractContextManager[Call[Link]]],
        versions: Versions,
        name: str,
        checks: Sequence[str],
        ttl: int,
    ) -> None:
        self._call = call
        self._versions = versions
        self._name = name
        self._checks = checks
        self._ttl = max(ttl, MIN_TTL_S)
        self._session = ""
        self._renewed_at = 0.0

    def set_ttl(self, ttl: int) -> None:
        if (allowed := max(ttl, MIN_TTL_S)) != self._ttl:
            # A session cannot change its TTL. The old one expires once its keys have left it.
            self._ttl = allowed
            self._session = ""

    async def read(self, keys: Collection[str]) -> dict[str, StoredKey]:
        await self.keep_alive()
        with self._call() as (link, deadline):
            # `get` would fail for an absent key.
            items = await link.transact([operation("get-tree", key) for key in keys], deadline)
        found: dict[str, StoredKey] = {}
        for item in items:
            if (key := f"/{item['Key']}") in keys:
                held = bool(self._session) and item.get("Session") == self._session
                entry = entry_of(item)
                found[key] = StoredKey(entry.value, entry.revision, held)
        return found

    async def put(
        self,
        key: str,
        value: bytes,
        found: StoredKey | None,
        *,
        ephemeral: bool = False,
        guard: Precondition | None = None,
    ) -> bool:
        operations = [_unchanged_condition(key, found)]
        if guard:
            if (known := self._versions.known(guard.key, guard.version)) is None:
                return False
            operations.append(operation("check-index", guard.key, Index=known.revision))
        if not ephemeral:
            return await self._write([*operations, operation("set", key, value)])
        session = self._session or await self._create_session()
        # Deleting breaks the lock of a dead agent's session, which would last another 20 s.
        lock = (operation("delete", key), operation("lock", key, value, Session=session))
        return await self._write([*operations, *lock])

    async def remove(self, key: str, found: StoredKey) -> bool:
        return await self._write([_unchanged_condition(key, found), operation("delete", key)])

    # Each request is a separate call: with a shared deadline, a slow link would be dropped.

    async def _write(self, operations: Sequence[Message]) -> bool:
        try:
            with self._call() as (link, deadline):
                await link.transact(operations, deadline)
        except Conflict as conflict:
            if "invalid session" in str(conflict):
                self._session = ""
            return False
        return True

    async def _create_session(self) -> str:
        session = {
            "Name": self._name,
            "TTL": f"{self._ttl}s",
            "Behavior": "delete",
            "LockDelay": "1ms",
            "Checks": self._checks,
        }
        with self._call() as (link, deadline):
            response = await link.request("PUT", "session/create", deadline, session)
        match response.json():
            case {"ID": str(created)}:
                self._session = created
                self._renewed_at = time.monotonic()
                return created
            case _:
                raise Unavailable("dcs", f"{link.name}: no session: {response.summary}")

    async def keep_alive(self) -> None:
        if not self._session or time.monotonic() - self._renewed_at < self._ttl / 4:
            return
        with self._call() as (link, deadline):
            response = await link.request("PUT", f"session/renew/{self._session}", deadline)
        self._renewed_at = time.monotonic()
        if response.status == 404:
            self._session = ""


def _unchanged_condition(key: str, found: StoredKey | None) -> Message:
    if found is None:
        return operation("check-not-exists", key)
    return operation("check-index", key, Index=found.version)

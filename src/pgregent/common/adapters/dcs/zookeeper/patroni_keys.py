"""Patroni's keys in ZooKeeper: plain znodes, the ephemeral ones owned by this agent's session."""

# pyright: reportMissingTypeStubs=false
from collections.abc import Callable, Collection, Iterator
from contextlib import AbstractContextManager
from operator import methodcaller

from kazoo.exceptions import BadVersionError, NodeExistsError, NoNodeError

from pgregent.common.adapters.dcs.network import Call
from pgregent.common.adapters.dcs.zookeeper.call import (
    check_answer,
    create_request,
    data_request,
    parents,
    results_of,
    send,
    transaction,
)
from pgregent.common.adapters.dcs.zookeeper.connection import Link, Request
from pgregent.common.adapters.dcs.zookeeper.versions import Versions
from pgregent.common.adapters.dcs.zookeeper.watch import join
from pgregent.common.ports.patroni_keys import Precondition, StoredKey

_CONFLICT = BadVersionError | NodeExistsError | NoNodeError


class ZookeeperKeys:
    """Reads and writes Patroni's keys over the connection of a ZookeeperDcs.

    `call` starts a call on that connection; `versions` belongs to the ZookeeperDcs.
    """

    def __init__(
        self, call: Callable[[], AbstractContextManager[Call[Link]]], versions: Versions
    ) -> None:
        self._call = call
        self._versions = versions

    async def read(self, keys: Collection[str]) -> dict[str, StoredKey]:
        found: dict[str, StoredKey] = {}
        with self._call() as call:
            answers = await send(call, *(data_request(key) for key in keys))
            for key, answer in zip(keys, answers, strict=True):
                if not isinstance(answer, NoNodeError):
                    value, stat = check_answer(answer, key)
                    held = stat.ephemeralOwner == call.link.session
                    found[key] = StoredKey(value or b"", stat.version, held)
        return found

    async def keep_alive(self) -> None:
        """Do nothing: the keys last as long as the session, which the connection keeps alive."""

    def set_ttl(self, ttl: int) -> None:
        """Do nothing: the keys have no TTL of their own; see `keep_alive`."""

    async def put(
        self,
        key: str,
        value: bytes,
        found: StoredKey | None,
        *,
        ephemeral: bool = False,
        guard: Precondition | None = None,
    ) -> bool:
        with self._call() as call:
            steps: list[methodcaller] = []
            if guard:
                known = self._versions.known(call.link, guard.key, guard.version)
                if known is None or known.marker is None:
                    return False
                steps.append(methodcaller("check", join(guard.key, known.marker), -1))
                steps.append(methodcaller("check", guard.key, known.data_version))
            steps += _write_steps(key, value, found, ephemeral)
            if await self._try_write(call, key, transaction(*steps)):
                return True
            if found is None:
                # The key's parents may be missing: create them for the caller's next try.
                await send(call, *(create_request(path, None) for path in parents(key)))
            return False

    async def remove(self, key: str, found: StoredKey) -> bool:
        with self._call() as call:
            return await self._try_write(call, key, lambda c: c.delete_async(key, found.version))

    async def _try_write(self, call: Call[Link], key: str, request: Request) -> bool:
        """Send a write. False if a key had changed, so nothing was written. Raises Unavailable."""
        (answer,) = await send(call, request)
        for part in results_of(answer):
            if isinstance(part, _CONFLICT):
                return False
            check_answer(part, key)
        return True


def _write_steps(
    key: str, value: bytes, found: StoredKey | None, ephemeral: bool
) -> Iterator[methodcaller]:
    if found is None:
        yield methodcaller("create", key, value, ephemeral=ephemeral)
    elif found.held or not ephemeral:
        yield methodcaller("set_data", key, value, found.version)
    else:
        # A znode cannot change its owner.
        yield methodcaller("delete", key, found.version)
        yield methodcaller("create", key, value, ephemeral=True)
        if found.version == 0:
            # The new znode starts at version 0, too: raise it, so that the old owner notices.
            yield methodcaller("set_data", key, value, 0)

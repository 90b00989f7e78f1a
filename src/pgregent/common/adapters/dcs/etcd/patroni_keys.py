"""Patroni's keys in etcd: the ephemeral ones are attached to a lease of this agent."""

import time
from collections.abc import Callable, Collection
from contextlib import AbstractContextManager

from pgregent.common.adapters.dcs.etcd.connection import (
    Link,
    Message,
    Rejected,
    found_keys,
    from_base64,
    has_revision,
    to_base64,
)
from pgregent.common.adapters.dcs.network import Call
from pgregent.common.ports.patroni_keys import Precondition, StoredKey

_NO_LEASE = "etcdserver: requested lease not found"


class EtcdKeys:
    """Reads and writes Patroni's keys over the link of an EtcdDcs.

    `call` starts a call on that link. `comparison` returns etcd's conditions for a key to have a
    version, or None if the version is outdated. `ttl`: the lease in seconds; etcd may raise it.
    """

    def __init__(
        self,
        call: Callable[[], AbstractContextManager[Call[Link]]],
        comparison: Callable[[str, int], list[Message] | None],
        ttl: int,
    ) -> None:
        self._call = call
        self._comparison = comparison
        self._ttl = ttl
        self._lease = ""
        self._renewed_at = 0.0

    def set_ttl(self, ttl: int) -> None:
        if ttl != self._ttl:
            # A lease cannot change its TTL. The old one expires once its keys have left it.
            self._ttl = ttl
            self._lease = ""

    async def read(self, keys: Collection[str]) -> dict[str, StoredKey]:
        await self.keep_alive()
        reads = [{"request_range": {"key": to_base64(key)}} for key in keys]
        found: dict[str, StoredKey] = {}
        for kv in found_keys(await self._request("kv/txn", {"success": reads})):
            held = bool(self._lease) and kv.get("lease") == self._lease
            key = from_base64(kv["key"]).decode()
            value = from_base64(kv.get("value"))
            found[key] = StoredKey(value, int(kv["mod_revision"]), held)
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
        put = {"key": to_base64(key), "value": to_base64(value)}
        if ephemeral:
            put["lease"] = self._lease or await self._grant_lease()
        guards = self._comparison(guard.key, guard.version) if guard else []
        if guards is None:
            return False
        unchanged = has_revision(key, found.version if found else 0)
        return await self._write([unchanged, *guards], {"request_put": put})

    async def remove(self, key: str, found: StoredKey) -> bool:
        delete = {"request_delete_range": {"key": to_base64(key)}}
        return await self._write([has_revision(key, found.version)], delete)

    async def _write(self, conditions: list[Message], change: Message) -> bool:
        answer = await self._request("kv/txn", {"compare": conditions, "success": [change]})
        return bool(answer.get("succeeded"))

    async def _grant_lease(self) -> str:
        answer = await self._request("lease/grant", {"TTL": str(self._ttl)})
        self._lease = str(answer["ID"])
        self._renewed_at = time.monotonic()
        return self._lease

    async def keep_alive(self) -> None:
        if not self._lease or time.monotonic() - self._renewed_at < self._ttl / 4:
            return
        answer = await self._request("lease/keepalive", {"ID": self._lease})
        self._renewed_at = time.monotonic()
        if not int(answer.get("TTL", 0)):
            self._lease = ""

    async def _request(self, path: str, message: Message) -> Message:
        """Return the response, or {} if the lease expired and nothing was written. Each request is
        a separate call: with a shared deadline, a slow link would be dropped."""
        try:
            with self._call() as (link, deadline):
                return await link.request(path, message, deadline)
        except Rejected as rejected:
            if not rejected.etcd_error.startswith(_NO_LEASE):
                raise
            self._lease = ""
            return {}

"""Patroni's keys in etcd: the ephemeral ones are attached to a lease of this agent."""

import time
from collections.abc import Callable, Collection
from contextlib import AbstractContextManager

from pgregent.adapters.dcs.etcd.call import Call
from pgregent.adapters.dcs.etcd.connection import Message, Rejected, from_base64, to_base64
from pgregent.ports.patroni_keys import Precondition, StoredKey

_NO_LEASE = "etcdserver: requested lease not found"


class EtcdKeys:
    """Reads and writes Patroni's keys over the link of an EtcdDcs.

    `call` starts a call on that link. `comparison` returns etcd's conditions for a key to have a
    version, or None if the version is outdated. `ttl`: the lease in seconds; etcd may raise it.
    """

    def __init__(
        self,
        call: Callable[[], AbstractContextManager[Call]],
        comparison: Callable[[str, int], list[Message] | None],
        ttl: int,
    ) -> None:
        self._call, self._comparison, self._ttl = call, comparison, ttl
        self._lease = ""
        self._renewed_at = 0.0

    async def read(self, keys: Collection[str]) -> dict[str, StoredKey]:
        found: dict[str, StoredKey] = {}
        await self._keep_alive()
        with self._call() as call:
            reads = [{"request_range": {"key": to_base64(key)}} for key in keys]
            answer = await self._request(call, "kv/txn", {"success": reads})
            for key, part in zip(keys, answer.get("responses", []), strict=True):
                for kv in part.get("response_range", {}).get("kvs", []):
                    held = bool(self._lease) and kv.get("lease") == self._lease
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
        lease = (self._lease or await self._grant_lease()) if ephemeral else ""
        with self._call() as call:
            compare = [_unchanged_condition(key, found)]
            if guard:
                known = self._comparison(guard.key, guard.version)
                if known is None:
                    return False
                compare += known
            put: dict[str, str] = {"key": to_base64(key), "value": to_base64(value)}
            if ephemeral:
                put["lease"] = lease
            message = {"compare": compare, "success": [{"request_put": put}]}
            return bool((await self._request(call, "kv/txn", message)).get("succeeded"))

    async def remove(self, key: str, found: StoredKey) -> bool:
        with self._call() as call:
            delete = {"request_delete_range": {"key": to_base64(key)}}
            message = {"compare": [_unchanged_condition(key, found)], "success": [delete]}
            return bool((await self._request(call, "kv/txn", message)).get("succeeded"))

    # Each request is a separate call: with a shared deadline, a slow link would be dropped.

    async def _grant_lease(self) -> str:
        with self._call() as call:
            answer = await self._request(call, "lease/grant", {"TTL": str(self._ttl)})
        self._lease, self._renewed_at = str(answer["ID"]), time.monotonic()
        return self._lease

    async def _keep_alive(self) -> None:
        if not self._lease or time.monotonic() - self._renewed_at < self._ttl / 4:
            return
        with self._call() as call:
            answer = await self._request(call, "lease/keepalive", {"ID": self._lease})
        self._renewed_at = time.monotonic()
        if not int(answer.get("TTL", 0)):
            self._lease = ""

    async def _request(self, call: Call, path: str, message: Message) -> Message:
        """Return the response, or {} if the lease expired and nothing was written."""
        try:
            return await call.request(path, message)
        except Rejected as rejected:
            if not rejected.etcd_error.startswith(_NO_LEASE):
                raise
            self._lease = ""
            return {}


def _unchanged_condition(key: str, found: StoredKey | None) -> Message:
    if found is None:
        return {"key": to_base64(key), "target": "CREATE", "create_revision": "0"}
    return {"key": to_base64(key), "target": "MOD", "mod_revision": str(found.version)}

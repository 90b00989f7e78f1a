"""The DCS in etcd 3.4 or newer. Reads are linearizable, and a CAS is never sent twice.

A CAS is a transaction that compares the key's mod_revision, which changes when the key is deleted
and recreated, and its value (../versions.py explains why).
"""

from collections.abc import Mapping
from functools import partial
from typing import Self

from pgregent.adapters.dcs.etcd import options as etcd_options
from pgregent.adapters.dcs.etcd.call import Call
from pgregent.adapters.dcs.etcd.connection import Link, Message, SharedToken, from_base64, to_base64
from pgregent.adapters.dcs.etcd.options import EtcdOptions
from pgregent.adapters.dcs.etcd.patroni_keys import EtcdKeys
from pgregent.adapters.dcs.etcd.watch import Watcher, ranges
from pgregent.adapters.dcs.network import NetworkDcs
from pgregent.adapters.dcs.versions import Entry, Versions
from pgregent.ports.dcs import CasConflict, CasDone, CasResult, Versioned


class EtcdDcs(NetworkDcs[Link, Call]):
    """A client of one etcd cluster. A CAS conflicts until this client has read the key."""

    def __init__(self, options: EtcdOptions, client: str) -> None:
        urls = etcd_options.urls(options)
        tls, login = etcd_options.tls(options), etcd_options.login(options)
        link_to = partial(Link, tls=tls, login=login, shared=SharedToken())
        self._versions = Versions()
        super().__init__(client, urls, link_to)

    @classmethod
    async def open(cls, options: EtcdOptions, client: str) -> Self:
        """Return a client, even if no server answers yet. Raises Refused for invalid options."""
        return await cls(options, client)._await_connection()

    def _new_call(self, link: Link, deadline: float) -> Call:
        return Call(link, deadline, self._versions.position())

    def _new_watcher(self, prefix: str) -> Watcher:
        return Watcher(prefix)

    async def read(self, prefix: str) -> Mapping[str, Versioned]:
        with self._call() as call:
            reads = [{"request_range": range_} for range_ in ranges(prefix)]
            answer = await call.request("kv/txn", {"success": reads})
            return self._versions.record_read(
                call.before, _revision(answer), prefix, _entries(answer)
            )

    async def _cas(self, call: Call, key: str, expected_version: int, value: bytes) -> CasResult:
        compare = self._comparison(key, expected_version)
        if compare is None:
            return CasConflict()
        put = {"request_put": {"key": to_base64(key), "value": to_base64(value)}}
        answer = await call.request("kv/txn", {"compare": compare, "success": [put]}, once=True)
        if answer.get("succeeded"):
            return CasDone(self._versions.record_write(call.before, _revision(answer), key, value))
        self._versions.record_response(call.before, _revision(answer))
        return CasConflict()

    async def put(self, key: str, value: bytes) -> None:
        with self._call() as call:
            put = {"key": to_base64(key), "value": to_base64(value)}
            answer = await call.request("kv/put", put)
            self._versions.record_response(call.before, _revision(answer))

    async def remove(self, key: str) -> None:
        with self._call() as call:
            answer = await call.request("kv/deleterange", {"key": to_base64(key)})
            self._versions.record_response(call.before, _revision(answer))

    def patroni_keys(self, ttl: int) -> EtcdKeys:
        return EtcdKeys(self._call, self._comparison, ttl)

    def _comparison(self, key: str, expected_version: int) -> list[Message] | None:
        """Return etcd's conditions for a CAS; None if this is not the last version seen."""
        if expected_version == 0:
            return [{"key": to_base64(key), "target": "CREATE", "create_revision": "0"}]
        known = self._versions.known(key, expected_version)
        if known is None:
            return None
        return [
            {"key": to_base64(key), "target": "MOD", "mod_revision": str(known.revision)},
            {"key": to_base64(key), "target": "VALUE", "value": to_base64(known.value)},
        ]


def _entries(answer: Message) -> dict[str, Entry]:
    return {
        from_base64(kv["key"]).decode(errors="replace"): Entry(
            int(kv["mod_revision"]), from_base64(kv.get("value"))
        )
        for part in answer.get("responses", [])
        for kv in part.get("response_range", {}).get("kvs", [])
    }


def _revision(answer: Message) -> int:
    return int(answer["header"]["revision"])

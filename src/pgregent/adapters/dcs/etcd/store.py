"""The DCS in etcd 3.4 or newer. Reads are linearizable, and a CAS is never sent twice.

A CAS is a transaction that compares the key's mod_revision, which changes when the key is deleted
and recreated, and its value (versions.py explains why).
"""

from collections.abc import Mapping
from functools import partial
from typing import Self

from pgregent.adapters.dcs.etcd import options as etcd_options
from pgregent.adapters.dcs.etcd.call import Call
from pgregent.adapters.dcs.etcd.connection import Link, Message, decoded, encoded
from pgregent.adapters.dcs.etcd.options import EtcdOptions
from pgregent.adapters.dcs.etcd.patroni_keys import EtcdKeys
from pgregent.adapters.dcs.etcd.versions import Shown, Versions
from pgregent.adapters.dcs.etcd.watch import Watcher, ranges
from pgregent.adapters.dcs.network import NetworkDcs, version_number
from pgregent.core.errors import Unavailable
from pgregent.ports.dcs import CasConflict, CasDone, CasResult, Versioned


class EtcdDcs(NetworkDcs[Link, Call]):
    """A client of one etcd cluster. A CAS conflicts until this client has read the key."""

    def __init__(self, options: EtcdOptions, client: str) -> None:
        urls = etcd_options.urls(options)
        link_to = partial(Link, tls=etcd_options.tls(options), login=etcd_options.login(options))
        self._versions = Versions()
        super().__init__(client, urls, link_to)

    @classmethod
    async def open(cls, options: EtcdOptions, client: str) -> Self:
        """Return a client, even if no server answers yet. Raises Refused for invalid options."""
        return await cls(options, client)._await_connection()

    def _new_call(self, link: Link, deadline: float) -> Call:
        return Call(link, deadline, self._versions.now())

    def _new_watcher(self, prefix: str) -> Watcher:
        return Watcher(prefix)

    async def read(self, prefix: str) -> Mapping[str, Versioned]:
        with self._call() as call:
            reads = [{"request_range": range_} for range_ in ranges(prefix)]
            answer = await call.ask("kv/txn", {"success": reads})
            shown = _shown(answer)
            if not self._versions.answered(call.sent, _revision(answer), shown):
                raise Unavailable("dcs", "etcd was emptied or restored during the read")
            return self._found(prefix, shown, _revision(answer))

    async def _cas(self, call: Call, key: str, expected_version: int, value: bytes) -> CasResult:
        compare = self._comparison(key, expected_version)
        if compare is None:
            return CasConflict()
        put = {"request_put": {"key": encoded(key), "value": encoded(value)}}
        answer = await call.ask("kv/txn", {"compare": compare, "success": [put]}, once=True)
        is_comparable = self._versions.answered(call.sent, _revision(answer))
        if not answer.get("succeeded"):
            return CasConflict()
        if is_comparable:
            return CasDone(self._versions.note(key, _revision(answer), value))
        # etcd may have been restored meanwhile: return a version that matches no later read.
        return CasDone(version_number(call.sent.lives, _revision(answer)))

    async def put(self, key: str, value: bytes) -> None:
        with self._call() as call:
            answer = await call.ask("kv/put", {"key": encoded(key), "value": encoded(value)})
            self._versions.answered(call.sent, _revision(answer))

    async def remove(self, key: str) -> None:
        with self._call() as call:
            answer = await call.ask("kv/deleterange", {"key": encoded(key)})
            self._versions.answered(call.sent, _revision(answer))

    def patroni_keys(self, ttl: int) -> EtcdKeys:
        return EtcdKeys(self._call, self._comparison, ttl)

    def _comparison(self, key: str, expected_version: int) -> list[Message] | None:
        """Return etcd's conditions for a CAS; None if this is not the last version seen."""
        if expected_version == 0:
            return [{"key": encoded(key), "target": "CREATE", "create_revision": "0"}]
        known = self._versions.known(key, expected_version)
        if known is None:
            return None
        return [
            {"key": encoded(key), "target": "MOD", "mod_revision": str(known.revision)},
            {"key": encoded(key), "target": "VALUE", "value": encoded(known.value)},
        ]

    def _found(
        self, prefix: str, shown: Mapping[str, Shown], revision: int
    ) -> dict[str, Versioned]:
        note = self._versions.note
        found = {
            key: Versioned(now.value, note(key, now.revision, now.value))
            for key, now in shown.items()
        }
        path = prefix.rstrip("/")
        self._versions.forget(lambda key: key not in found and _is_under(key, path), revision)
        return found


def _shown(answer: Message) -> dict[str, Shown]:
    return {
        decoded(kv["key"]).decode(errors="replace"): Shown(
            int(kv["mod_revision"]), decoded(kv.get("value"))
        )
        for part in answer.get("responses", [])
        for kv in part.get("response_range", {}).get("kvs", [])
    }


def _is_under(key: str, path: str) -> bool:
    return key == path or key.startswith(f"{path}/")


def _revision(answer: Message) -> int:
    return int(answer["header"]["revision"])

"""The DCS in etcd 3.4 or newer. Reads are linearizable, and a CAS is never sent twice.

A CAS is a transaction that compares the key's mod_revision, which changes when the key is deleted
and recreated, and its value (../versions.py explains why).
"""

import asyncio
import logging
from collections.abc import Mapping
from functools import partial
from pathlib import Path

from pgregent.common.adapters.dcs.etcd.connection import (
    Link,
    Message,
    SharedToken,
    found_keys,
    from_base64,
    has_revision,
    to_base64,
)
from pgregent.common.adapters.dcs.etcd.discovery import Discovery
from pgregent.common.adapters.dcs.etcd.options import EtcdOptions
from pgregent.common.adapters.dcs.etcd.patroni_keys import EtcdKeys
from pgregent.common.adapters.dcs.etcd.servers import Servers
from pgregent.common.adapters.dcs.etcd.watch import Watcher, ranges
from pgregent.common.adapters.dcs.network import Call, NetworkDcs
from pgregent.common.adapters.dcs.versions import Entry, Versions
from pgregent.common.ports.dcs import CasConflict, CasDone, CasResult, Versioned
from pgregent.common.utilities.asyncio_tasks import wait_at_most
from pgregent.common.utilities.failure_log import warn_once

LEARN_EVERY_S = 60.0
LEARN_SOON_S = 2.0
"""The pause after the loss of a link, and the first one while something is left to learn."""

log = logging.getLogger("pgregent")


class EtcdDcs(NetworkDcs[Link]):
    """A client of one etcd cluster. A CAS conflicts until this client has read the key.

    It also uses the learned addresses in `file`. If it `learns`, it keeps them up to date.
    """

    def __init__(
        self, options: EtcdOptions, client: str, file: Path | None = None, *, learns: bool = False
    ) -> None:
        token = SharedToken()
        self.servers = Servers(options, file)
        super().__init__(client, options.urls, partial(self.servers.link_to, token=token))
        self._learned = self.servers.learned_urls
        self._discovery = Discovery(self.servers, token) if learns and options.may_learn else None
        self._versions = Versions()

    async def _keep_learning(self) -> None:
        pause = LEARN_SOON_S
        while self._discovery is not None:
            await self._connected.wait()
            if (link := self._link) is None:
                continue
            is_complete = await self._learn(self._discovery, link.url)
            await wait_at_most(link.ended, LEARN_EVERY_S if is_complete else pause)
            pause = LEARN_SOON_S if is_complete else min(2 * pause, LEARN_EVERY_S)
            if link.ended.is_set():
                await asyncio.sleep(LEARN_SOON_S)  # A failover may be going on.

    async def _learn(self, discovery: Discovery, url_in_use: str) -> bool:
        """Return False if something may be left to learn."""
        try:
            is_complete = await discovery.learn(url_in_use)
        except (AttributeError, LookupError, TypeError, ValueError) as error:
            warn_once(f"could not learn etcd's other servers from a malformed response: {error!r}")
            is_complete = False
        if self._learned != self.servers.learned_urls:
            self._learned = self.servers.learned_urls
            urls = ", ".join(self._learned) or "none"
            log.info("%s: the learned addresses of etcd are now: %s", self._client, urls)
        if self._link and self._link.cluster not in (None, self.servers.learned.cluster):
            self._link.end("the configured address now leads to another etcd cluster")
        await self.servers.save()
        return is_complete

    def _new_watcher(self, prefix: str) -> Watcher:
        return Watcher(prefix)

    async def read(self, prefix: str) -> Mapping[str, Versioned]:
        reads = [{"request_range": range_} for range_ in ranges(prefix)]
        with self._call() as (link, deadline):
            before = self._versions.position()
            answer = await link.request("kv/txn", {"success": reads}, deadline)
        return self._versions.record_read(before, _revision(answer), prefix, _entries(answer))

    async def _cas(
        self, call: Call[Link], key: str, expected_version: int, value: bytes
    ) -> CasResult:
        before = self._versions.position()
        compare = self._comparison(key, expected_version)
        if compare is None:
            return CasConflict()
        put = {"request_put": {"key": to_base64(key), "value": to_base64(value)}}
        message = {"compare": compare, "success": [put]}
        answer = await call.link.request("kv/txn", message, call.deadline, once=True)
        if answer.get("succeeded"):
            return CasDone(self._versions.record_write(before, _revision(answer), key, value))
        self._versions.record_response(before, _revision(answer))
        return CasConflict()

    async def put(self, key: str, value: bytes) -> None:
        await self._write("kv/put", {"key": to_base64(key), "value": to_base64(value)})

    async def remove(self, key: str) -> None:
        await self._write("kv/deleterange", {"key": to_base64(key)})

    async def _write(self, path: str, message: Message) -> None:
        with self._call() as (link, deadline):
            before = self._versions.position()
            answer = await link.request(path, message, deadline)
        self._versions.record_response(before, _revision(answer))

    def patroni_keys(self, ttl: int) -> EtcdKeys:
        return EtcdKeys(self._call, self._comparison, ttl)

    def _comparison(self, key: str, expected_version: int) -> list[Message] | None:
        """Return etcd's conditions for a CAS; None if this is not the last version seen."""
        if expected_version == 0:
            return [has_revision(key, 0)]
        known = self._versions.known(key, expected_version)
        if known is None:
            return None
        has_value = {"key": to_base64(key), "target": "VALUE", "value": to_base64(known.value)}
        return [has_revision(key, known.revision), has_value]


def _entries(answer: Message) -> dict[str, Entry]:
    return {
        from_base64(kv["key"]).decode(errors="replace"): Entry(
            int(kv["mod_revision"]), from_base64(kv.get("value"))
        )
        for kv in found_keys(answer)
    }


def _revision(answer: Message) -> int:
    return int(answer["header"]["revision"])

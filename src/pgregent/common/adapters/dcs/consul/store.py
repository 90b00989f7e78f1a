"""The DCS in Consul's key-value store. Reads are linearizable, and a CAS is never sent twice."""

import asyncio
import time
from collections.abc import Mapping

from pgregent.common.adapters.dcs.consul.connection import Conflict, Link, operation
from pgregent.common.adapters.dcs.consul.options import ConsulOptions
from pgregent.common.adapters.dcs.consul.patroni_keys import ConsulKeys
from pgregent.common.adapters.dcs.consul.service import ConsulService
from pgregent.common.adapters.dcs.network import (
    CALL_TIMEOUT_S,
    RETRY_S,
    Call,
    NetworkDcs,
    OutcomeUnknown,
    TaskWatcher,
    as_unavailable,
)
from pgregent.common.adapters.dcs.versions import Entry, Versions
from pgregent.common.ports.dcs import CasConflict, CasDone, CasResult, Versioned
from pgregent.common.ports.time_limits import time_limit
from pgregent.core.errors import Unavailable

WAIT_S = 5.0
"""Short, because an emptied Consul sleeps through all writes below the index of a query."""
_JITTER = 1 + 1 / 16
"""Consul waits up to this much longer."""


class Watcher(TaskWatcher[Link]):
    """One `watch`, made of blocking queries. It compares keys, because indexes can fall, and also
    move for other keys whose names begin alike."""

    async def _follow(self, link: Link) -> None:
        index = 0
        seen: dict[str, Entry] | None = None
        while not link.ended.is_set():
            started = time.monotonic()
            query = {"index": index, "wait": f"{WAIT_S:g}s"}
            deadline = started + WAIT_S * _JITTER + time_limit(CALL_TIMEOUT_S)
            try:
                newest, entries = await link.list(self.prefix, deadline, query)
            except Unavailable, OutcomeUnknown:
                # Reads fail as well, and report the reason.
                newest = 0
                entries = None
            if entries is not None and entries != seen:
                self.complete.set()
                self.changed.set()
            if newest <= index:
                await asyncio.sleep(started + RETRY_S - time.monotonic())
            index = newest
            seen = entries


class ConsulDcs(NetworkDcs[Link]):
    """A client of one Consul agent. A CAS conflicts until this client has read the key.

    `base` is the path of the cluster's keys.
    """

    def __init__(self, *, options: ConsulOptions, base: str, client: str) -> None:
        super().__init__(
            client, (options.url,), lambda url: Link(url=url, options=options, base=base)
        )
        self._options = options
        self._versions = Versions()

    def _new_watcher(self, prefix: str) -> Watcher:
        return Watcher(prefix)

    async def read(self, prefix: str) -> Mapping[str, Versioned]:
        with self._call() as (link, deadline):
            return await self._read(link, prefix, deadline)

    async def _read(self, link: Link, prefix: str, deadline: float) -> Mapping[str, Versioned]:
        before = self._versions.position_under(prefix)
        index, entries = await link.read(prefix, deadline)
        return self._versions.record_read(before, index, prefix, entries)

    async def _cas(
        self, call: Call[Link], key: str, expected_version: int, value: bytes
    ) -> CasResult:
        link, deadline = call
        index = 0
        if expected_version != 0:
            if self._versions.known(key, expected_version) is None:
                return CasConflict()
            # An emptied Consul reuses indexes, and a transaction cannot compare values.
            with as_unavailable(OutcomeUnknown):
                found = (await self._read(link, key, deadline)).get(key)
            if found is None or (known := self._versions.known(key, expected_version)) is None:
                return CasConflict()
            index = known.revision
        before = self._versions.position_under(key)
        try:
            (stored,) = await link.transact([operation("cas", key, value, Index=index)], deadline)
        except Conflict:
            return CasConflict()
        return CasDone(self._versions.record_write(before, stored["ModifyIndex"], key, value))

    async def put(self, key: str, value: bytes) -> None:
        with self._call() as (link, deadline):
            await link.transact([operation("set", key, value)], deadline)

    async def remove(self, key: str) -> None:
        with self._call() as (link, deadline):
            await link.transact([operation("delete", key)], deadline)

    def patroni_keys(self, ttl: int) -> ConsulKeys:
        return ConsulKeys(self._call, self._versions, self._client, self._options.checks, ttl)

    def service(self, scope: str, member: str) -> ConsulService | None:
        if not self._options.register_service:
            return None
        return ConsulService(call=self._call, options=self._options, scope=scope, member=member)

"""Watches a prefix in Consul with blocking queries."""

import asyncio
import time

from pgregent.adapters.dcs.consul.connection import Link
from pgregent.adapters.dcs.network import CALL_TIMEOUT_S, RETRY_S, OutcomeUnknown, TaskWatcher
from pgregent.adapters.dcs.versions import Entry
from pgregent.core.errors import Unavailable
from pgregent.ports.time_limits import time_limit

WAIT_S = 5.0
"""Short, because an emptied Consul sleeps through all writes below the index of a query."""
_JITTER = 1 + 1 / 16
"""Consul waits up to this much longer."""


class Watcher(TaskWatcher[Link]):
    """One `watch`, on one link after another. It compares keys, because indexes can fall, and also
    move for other keys whose names begin alike."""

    async def _follow(self, link: Link) -> None:
        index = 0
        seen: dict[str, Entry] | None = None
        while not link.ended.is_set():
            started, query = time.monotonic(), {"index": index, "wait": f"{WAIT_S:g}s"}
            deadline = started + WAIT_S * _JITTER + time_limit(CALL_TIMEOUT_S)
            try:
                newest, entries = await link.list(self.prefix, deadline, query)
            except (Unavailable, OutcomeUnknown):
                # Reads fail as well, and report the reason.
                newest, entries = 0, None
            if entries is not None and entries != seen:
                self.complete.set()
                self.changed.set()
            if newest <= index:
                await asyncio.sleep(started + RETRY_S - time.monotonic())
            index, seen = newest, entries

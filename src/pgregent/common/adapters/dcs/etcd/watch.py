"""Watches a prefix in etcd, and detects a watch that has stalled.

A frozen server, or a router that dropped the connection, leaves a watch open and silent, and the
gateway cannot request progress notifications. So each watcher also polls the newest revision every
POLL_S: a change that the watch has not reported by the next poll was missed. A poll is left out if
another request has just shown that nothing was written to etcd.
"""

import asyncio
import json
import logging
import time
from collections.abc import Mapping
from typing import Any, cast

from pgregent.common.adapters.dcs.etcd.connection import Link, Message, from_base64, to_base64
from pgregent.common.adapters.dcs.network import TaskWatcher

POLL_S = 4.4
"""Every agent has several watches, so these polls add up. The register does not depend on them: it
is also read every second."""
RESTART_DELAY_S = 0.2

log = logging.getLogger("pgregent")


def ranges(prefix: str) -> list[dict[str, Any]]:
    """Return etcd's ranges for the key `prefix` and for all keys below that path."""
    path = prefix.rstrip("/")
    # "0" comes after "/".
    below = {"key": to_base64(f"{path}/"), "range_end": to_base64(f"{path}0")}
    return [{"key": to_base64(path)}, below] if path else [below]


class Watcher(TaskWatcher[Link]):
    """One `watch`, on one link after another.

    `changed` is set when etcd reports a change, and whenever a new stream is established, because
    changes may have been missed. No old revision is ever requested, so compaction does no harm.
    """

    def __init__(self, prefix: str) -> None:
        super().__init__(prefix)
        self._ranges = ranges(prefix)
        self._start_revision = 0
        self._event_count = 0

    async def _follow(self, link: Link) -> None:
        while not link.ended.is_set():
            self.complete.clear()
            tasks = [asyncio.create_task(t) for t in (self._listen(link), self._poll(link))]
            try:
                done, _ = await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
            finally:
                for task in tasks:
                    task.cancel()
                await asyncio.wait(tasks)
            ended = done.pop()
            # No error must end the watch permanently, not even that of a malformed response.
            why = ended.exception() or ended.result()
            if not link.ended.is_set():
                log.warning("restarting the watch of %s on %s: %s", self.prefix, link.name, why)
                await asyncio.sleep(RESTART_DELAY_S)

    async def _listen(self, link: Link) -> str:
        """Read one stream until it ends, and return the reason."""
        # Renews the token, which a stream cannot, and ends the link if the member is gone.
        await self._read_newest(link)
        body = "\n".join(json.dumps({"create_request": range_}) for range_ in self._ranges)
        created = 0
        try:
            async with (
                asyncio.timeout(link.limit.seconds) as timeout,
                link.stream("watch", body.encode()) as messages,
            ):
                async for message in messages:
                    result = message.get("result")
                    if result is None or result.get("canceled"):
                        return _cancel_reason(message)
                    if result.get("created"):
                        created += 1
                        self._start_revision = int(result["header"]["revision"])
                        if created == len(self._ranges):
                            timeout.reschedule(None)
                            self.complete.set()
                            self.changed.set()
                    if events := result.get("events"):
                        self._note_events(events)
        except TimeoutError:
            link.end(f"no answer to a watch within {link.limit.seconds:.2g} s")
        return "the stream was closed"

    def _note_events(self, events: list[Message]) -> None:
        self._event_count += len(events)
        for event in events:
            if event["kv"]["key"] == to_base64(self.prefix):
                self.value = from_base64(event["kv"].get("value")) or None
        self.changed.set()

    async def _poll(self, link: Link) -> str:
        """Poll until the stream misses a change, and return the reason."""
        await self.complete.wait()
        before: tuple[int, int] | None = None
        events_before = self._event_count
        must_exceed = None
        while True:
            events = self._event_count
            now = await self._read_newest(link)
            if must_exceed is not None and self._event_count <= must_exceed:
                return "the stream missed a change"
            has_changed = now[0] > self._start_revision if before is None else now != before
            must_exceed = events_before if has_changed else None
            before = now
            events_before = events
            await (asyncio.sleep(POLL_S) if has_changed else _sleep_while_unchanged(link))

    async def _read_newest(self, link: Link) -> tuple[int, int]:
        """Return the highest revision of the keys, and how many there are."""
        order = {"sort_order": "DESCEND", "sort_target": "MOD", "limit": 1, "keys_only": True}
        reads = [{"request_range": {**range_, **order}} for range_ in self._ranges]
        deadline = time.monotonic() + link.limit.seconds
        answer = await link.request("kv/txn", {"success": reads}, deadline)
        found = [part.get("response_range", {}) for part in answer.get("responses", [])]
        newest = [int(kv["mod_revision"]) for part in found for kv in part.get("kvs", [])]
        return max(newest, default=0), sum(int(part.get("count", 0)) for part in found)


async def _sleep_while_unchanged(link: Link) -> None:
    revision = link.revision
    while True:
        await asyncio.sleep(POLL_S)
        if link.revision != revision or time.monotonic() - link.revision_at > POLL_S / 4:
            return


def _cancel_reason(message: Message) -> str:
    result: Message = message.get("result") or {}
    if int(result.get("compact_revision", 0)):
        return "the stream fell behind, and the missed revisions were compacted"
    error: Any = message.get("error") or message
    text = cast(Message, error).get("message") if isinstance(error, Mapping) else error
    return str(result.get("cancel_reason") or text or "etcd canceled the stream")

"""Watches a prefix in etcd, and detects a watch that has stalled.

A frozen server, or a router that dropped the connection, leaves a watch open and silent, and the
gateway cannot request progress notifications. So each watcher also polls the newest revision every
POLL_S: a change that the watch has not reported by the next poll was missed.
"""

import asyncio
import json
import logging
import time
from collections.abc import Mapping
from typing import Any, cast

from pgregent.adapters.dcs import network
from pgregent.adapters.dcs.etcd.connection import Link, Message, encoded
from pgregent.adapters.dcs.network import CALL_TIMEOUT_S, Unsure
from pgregent.core.errors import Unavailable

PULSE_S = 1.0
PAUSE_S = 0.2

log = logging.getLogger("pgregent")


def ranges(prefix: str) -> list[dict[str, Any]]:
    """Return etcd's ranges for the key `prefix` and for all keys below that path."""
    path = prefix.rstrip("/")
    # "0" comes after "/".
    below = {"key": encoded(f"{path}/"), "range_end": encoded(f"{path}0")}
    return [{"key": encoded(path)}, below] if path else [below]


class Watcher(network.Watcher[Link]):
    """One `watch`, on one link after another.

    `changed` is set when etcd reports a change, and whenever a new stream is established, because
    changes may have been missed. No old revision is ever requested, so compaction does no harm.
    """

    def __init__(self, prefix: str) -> None:
        super().__init__()
        self._prefix = prefix
        self._ranges = ranges(prefix)
        self._since = 0
        self._heard = 0
        self._following: asyncio.Task[None] | None = None

    def begin(self, link: Link) -> None:
        self.stop()
        self.complete.clear()
        self._following = asyncio.create_task(self._follow(link))

    def stop(self) -> None:
        if self._following is not None:
            self._following.cancel()

    async def _follow(self, link: Link) -> None:
        while not link.ended.is_set():
            self.complete.clear()
            tasks = [asyncio.create_task(t) for t in (self._listen(link), self._look(link))]
            try:
                done, _ = await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
            finally:
                for task in tasks:
                    task.cancel()
                await asyncio.wait(tasks)
            ended = done.pop()
            # A malformed response must not end the watch permanently.
            why = repr(error) if (error := ended.exception()) else ended.result()
            if not link.ended.is_set():
                log.warning("restarting the watch of %s on %s: %s", self._prefix, link.name, why)
                await asyncio.sleep(PAUSE_S)

    async def _listen(self, link: Link) -> str:
        """Read one stream until it ends or fails, and return the reason."""
        try:
            # Renews the token, which a stream cannot, and ends the link if the member is gone.
            await self._newest(link)
        except (Unavailable, Unsure) as error:
            return str(error)
        body = "\n".join(json.dumps({"create_request": range_}) for range_ in self._ranges)
        created = 0
        try:
            async with (
                asyncio.timeout(CALL_TIMEOUT_S) as bound,
                link.stream("watch", body.encode()) as messages,
            ):
                async for message in messages:
                    result = message.get("result")
                    if result is None or result.get("canceled"):
                        return _reason(message)
                    if result.get("created"):
                        created += 1
                        self._since = int(result["header"]["revision"])
                        if created == len(self._ranges):
                            bound.reschedule(None)
                            self.complete.set()
                            self.changed.set()
                    if events := result.get("events"):
                        self._heard += len(events)
                        self.changed.set()
        except TimeoutError:
            link.end(f"no answer to a watch within {CALL_TIMEOUT_S:g} s")
        except Unsure as error:
            return str(error)
        return "the stream was closed"

    async def _look(self, link: Link) -> str:
        """Poll until the stream misses a change or the link fails, and return the reason."""
        await self.complete.wait()
        before: tuple[int, int] | None = None
        heard_before, due = self._heard, None
        while True:
            heard = self._heard
            try:
                now = await self._newest(link)
            except (Unavailable, Unsure) as error:
                return str(error)
            if due is not None and self._heard <= due:
                return "the stream missed a change"
            has_changed = now[0] > self._since if before is None else now != before
            due = heard_before if has_changed else None
            before, heard_before = now, heard
            await asyncio.sleep(PULSE_S)

    async def _newest(self, link: Link) -> tuple[int, int]:
        """Return the highest revision of the keys, and how many there are."""
        order = {"sort_order": "DESCEND", "sort_target": "MOD", "limit": 1, "keys_only": True}
        looks = [{"request_range": {**range_, **order}} for range_ in self._ranges]
        deadline = time.monotonic() + CALL_TIMEOUT_S
        answer = await link.ask("kv/txn", {"success": looks}, deadline)
        found = [part.get("response_range", {}) for part in answer.get("responses", [])]
        newest = [int(kv["mod_revision"]) for part in found for kv in part.get("kvs", [])]
        return max(newest, default=0), sum(int(part.get("count", 0)) for part in found)


def _reason(message: Message) -> str:
    result: Message = message.get("result") or {}
    if int(result.get("compact_revision", 0)):
        return "the stream fell behind, and the missed revisions were compacted"
    error: Any = message.get("error") or message
    said = cast(Message, error).get("message") if isinstance(error, Mapping) else error
    return str(result.get("cancel_reason") or said or "etcd canceled the stream")

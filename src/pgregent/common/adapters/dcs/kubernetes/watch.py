"""Watches the ConfigMaps of a cluster, with one stream for all prefixes.

A stream can be silent without failing: behind a frozen server, or after a restore, when its version
lies in the future. So it lasts only STREAM_S, and the next list shows what it has missed.
"""

import asyncio
import logging
import time

from pgregent.common.adapters.dcs import network
from pgregent.common.adapters.dcs.kubernetes import config_maps
from pgregent.common.adapters.dcs.kubernetes.connection import THROTTLED_S, Link
from pgregent.common.adapters.dcs.network import CALL_TIMEOUT_S, OutcomeUnknown
from pgregent.common.adapters.dcs.versions import is_under
from pgregent.common.periodic.tasks import start_lasting_task
from pgregent.common.ports.time_limits import time_limit
from pgregent.core.errors import Unavailable

STREAM_S = 10

log = logging.getLogger("pgregent")


class Feed:
    """Follows the changes on one link after another, while there are watchers."""

    def __init__(self) -> None:
        self._watchers: set[Watcher] = set()
        self._link: Link | None = None
        self._task: asyncio.Task[None] | None = None
        self._revisions: dict[str, int] | None = None
        """The keys as the watchers know them; None until a list has succeeded."""

    def add(self, watcher: Watcher, link: Link) -> None:
        self._watchers.add(watcher)
        if link is not self._link:
            self._stop()
            self._task = start_lasting_task("watching the DCS", lambda: self._follow(link))
            self._link = link
        elif self._revisions is not None:
            watcher.complete.set()

    def discard(self, watcher: Watcher) -> None:
        self._watchers.discard(watcher)
        if not self._watchers:
            self._stop()

    def _stop(self) -> None:
        if self._task is not None:
            self._task.cancel()
        self._link = self._task = self._revisions = None

    async def _follow(self, link: Link) -> None:
        logged = ""
        while not link.ended.is_set():
            started = time.monotonic()
            try:
                why = await self._listen(link, await self._list(link))
            except (Unavailable, OutcomeUnknown) as error:
                why = str(error)
                self._revisions = None
            except Exception as error:
                # A malformed event must not end the watch permanently.
                why = repr(error)
            if why and why != logged and not link.ended.is_set():
                log.warning("restarting the watch on %s: %s", link.name, why)
            logged = why
            await asyncio.sleep(started + THROTTLED_S - time.monotonic())

    async def _list(self, link: Link) -> int:
        """Wake the watchers that have missed a change, and return the list's revision."""
        revision, entries = await link.list(time.monotonic() + link.limit.seconds)
        before = self._revisions
        self._revisions = {k: e.revision for k, e in entries.items()}
        if before is None:
            for watcher in self._watchers:
                watcher.complete.set()
                watcher.changed.set()
        else:
            for key, _ in before.items() ^ self._revisions.items():
                self._wake(key)
        return revision

    async def _listen(self, link: Link, revision: int) -> str:
        """Read one stream to its end. Returns the error, if there was one."""
        assert self._revisions is not None
        try:
            async with (
                asyncio.timeout(STREAM_S + time_limit(CALL_TIMEOUT_S)),
                link.watch(revision, STREAM_S) as events,
            ):
                async for event in events:
                    # 410 Gone is an event; other errors are the whole response.
                    item = event.get("object", event)
                    if item.get("kind") == "Status":
                        return str(item.get("message"))
                    if (key := config_maps.key_of(item)) is None:
                        continue
                    self._revisions[key] = config_maps.revision_of(item)
                    if event["type"] == "DELETED":
                        del self._revisions[key]
                    self._wake(key)
        except TimeoutError:
            return "the stream has stalled"
        return ""

    def _wake(self, key: str) -> None:
        for watcher in self._watchers:
            if is_under(key, watcher.prefix):
                watcher.changed.set()


class Watcher(network.Watcher[Link]):
    """One `watch`: the part of a feed that is under a prefix."""

    def __init__(self, prefix: str, feed: Feed) -> None:
        super().__init__(prefix)
        self._feed = feed

    def start(self, link: Link) -> None:
        self._feed.add(self, link)

    def stop(self) -> None:
        self._feed.discard(self)

"""Watches a prefix in ZooKeeper, using its one-shot watches."""
# pyright: reportMissingTypeStubs=false

import asyncio
from collections.abc import Callable
from typing import Any

from kazoo.exceptions import NoAuthError, NoNodeError

from pgregent.common.adapters.dcs import network
from pgregent.common.adapters.dcs.zookeeper.connection import Answer, Link

MARKER_PREFIX = ".pgregent-"


def join(path: str, name: str) -> str:
    return f"{path.rstrip('/')}/{name}"


def is_hidden(path: str, name: str) -> bool:
    return name.startswith(MARKER_PREFIX) or (path, name) == ("/", "zookeeper")


class Watcher(network.Watcher[Link]):
    """One `watch`: a one-shot watch on every znode under the prefix, set again when it fires.

    `changed` is set when the server's reply to setting a watch shows a new version, not when a
    watch fires: so a change between the two is reported, too, and no change is reported twice.
    """

    def __init__(self, prefix: str) -> None:
        super().__init__(prefix)
        self.link: Link | None = None
        self._seen: dict[str, int] = {}
        self._pending = 0

    def start(self, link: Link) -> None:
        self.link = link
        self.complete.clear()
        self._seen = {}
        self._pending = 0
        self._callback = link.wrap_callback(lambda event: self._on_event(link, event))
        self._watch_znode(link, self.prefix)

    def stop(self) -> None:
        self.link = None

    def _watch_znode(self, link: Link, path: str) -> None:
        self._seen[path] = 0
        self._watch_data(link, path)
        self._watch_children(link, path)

    def _watch_data(self, link: Link, path: str) -> None:
        # exists, because it can also watch for the creation of a znode.
        answer = link.send(lambda client: client.exists_async(path, watch=self._callback))
        self._expect(link, path, answer, self._on_stat)

    def _watch_children(self, link: Link, path: str) -> None:
        answer = link.send(lambda client: client.get_children_async(path, watch=self._callback))
        self._expect(link, path, answer, self._on_children)

    def _expect(
        self,
        link: Link,
        path: str,
        answer: asyncio.Future[Answer],
        handle: Callable[[Link, str, Answer], None],
    ) -> None:
        self._pending += 1
        answer.add_done_callback(lambda done: self._on_answer(link, path, done.result(), handle))

    def _on_answer(
        self, link: Link, path: str, answer: Answer, handle: Callable[[Link, str, Answer], None]
    ) -> None:
        if link is not self.link:
            return
        self._pending -= 1
        if not isinstance(answer, Exception):
            handle(link, path, answer)
        elif not isinstance(answer, NoNodeError | NoAuthError):
            # Changes would be missed. (Without permission, reads fail too and report that.)
            link.end(f"could not watch {path}: {type(answer).__name__}")
            return
        if self._pending == 0 and not self.complete.is_set():
            self.complete.set()
            self.changed.set()

    def _on_stat(self, link: Link, path: str, stat: Any) -> None:
        version = stat.mzxid if stat is not None else 0
        # A reply from before the znode's deletion may be handled after the deletion.
        if path in self._seen and version != self._seen[path]:
            self._seen[path] = version
            self._report()

    def _on_children(self, link: Link, path: str, names: list[str]) -> None:
        for name in names:
            child = join(path, name)
            if child not in self._seen and not is_hidden(path, name):
                self._watch_znode(link, child)

    def _report(self) -> None:
        if self.complete.is_set():
            self.changed.set()

    def _on_event(self, link: Link, event: Any) -> None:
        if link is not self.link:
            return
        match event.type:
            case "CHANGED":
                self._watch_data(link, event.path)
            case "CHILD":
                self._watch_children(link, event.path)
            case "CREATED":
                self._watch_znode(link, event.path)
            case "DELETED" if event.path == self.prefix:
                self._watch_data(link, event.path)
            case "DELETED":
                self._seen.pop(event.path, None)
                self._report()
            case _:
                # "NONE": the connection was lost.
                pass

"""Lets a gate remember its clusters' addresses, and their replacements, across restarts."""

import asyncio
import json
import logging
import os
from collections.abc import Collection
from dataclasses import dataclass, replace
from pathlib import Path

from pgregent.common.utilities.atomic_files import write_file
from pgregent.core.codec import decode, encode
from pgregent.core.errors import Refused
from pgregent.core.routing.route_reports import RouteReport
from pgregent.entry.gate.cluster import Memory
from pgregent.entry.gate.clusters import Cluster

log = logging.getLogger("pgregent")

_SAVE_EVERY_S = 1.0


@dataclass(frozen=True, slots=True, kw_only=True)
class _Additions:
    """What the file has beside the fields of the first cluster's report, which is all that release
    0.4 writes. Release 0.5 adds `given`."""

    given: tuple[str, ...] = ()
    memory: Memory | None = None


class StateFile:
    """A cluster is forgotten if none of its agents is given any more, or its scope is not."""

    def __init__(
        self,
        path: Path | None,
        given: Collection[str],
        scopes: Collection[str],
        inherited: bytes = b"",
    ) -> None:
        """What is `inherited` from the previous process is newer than the file, but does not count
        if the file was removed. Raises Refused, also for a file with other content, which must not
        be overwritten."""
        self._path = path
        self._changed = asyncio.Event()
        self._given = tuple(given)
        self.memory = Memory()
        if content := inherited if path is None else _read(path):
            saved = read_memory(content, f"--state-file: {path}", self._given)
            if inherited and inherited != content:
                saved = read_memory(inherited, "the previous process's state", self._given)
            self.update(_for_options(saved, given, scopes))

    def update(self, memory: Memory) -> None:
        self.memory = memory
        self._changed.set()

    async def keep_saved(self) -> None:
        """Write each change in a thread: a slow or full disk must not delay the sessions."""
        failure = ""
        while self._path is not None:
            await self._changed.wait()
            self._changed.clear()
            try:
                await asyncio.to_thread(write_file, self._path, self.content())
                failure = ""
            except Refused as refused:
                if str(refused) != failure:
                    log.warning("--state-file: %s", failure := str(refused))
                self._changed.set()
            await asyncio.sleep(_SAVE_EVERY_S)

    def content(self) -> bytes:
        if not self.memory.clusters:
            return b""
        report = encode(self.memory.clusters[0].report)
        additions = encode(_Additions(memory=self.memory))
        return json.dumps(json.loads(report) | json.loads(additions)).encode()


def read_memory(content: bytes, where: str, given: tuple[str, ...]) -> Memory:
    """Parse a state file. An older release's cluster is taken to have had all of its agents. Raises
    Refused."""
    report = decode(RouteReport, content, where)
    additions = decode(_Additions, content, where)
    had = additions.given or given
    only = Cluster(report=report, given=had if set(had) <= set(given) else ())
    return additions.memory or Memory(clusters=(only,), is_following=True)


def _for_options(memory: Memory, given: Collection[str], scopes: Collection[str]) -> Memory:
    clusters = [
        replace(one, given=tuple(url for url in one.given if url in given))
        for one in memory.clusters
    ]
    kept = [one for one in clusters if one.given and (not scopes or one.report.scope in scopes)]
    is_following = memory.is_following and kept[:1] == clusters[:1]
    return replace(memory, clusters=tuple(kept), is_following=is_following)


def _read(path: Path) -> bytes:
    is_writable = path.parent.is_dir() and os.access(path.parent, os.W_OK)
    if not is_writable or (path.exists() and not path.is_file()):
        raise Refused(
            f"--state-file: cannot write {path}; specify a regular file in a directory that "
            "exists, and that this user can write to"
        )
    return path.read_bytes() if path.exists() else b""

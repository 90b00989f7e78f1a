"""Lets a gate remember its cluster across restarts."""

import asyncio
import json
import logging
import os
from collections.abc import Collection
from dataclasses import dataclass
from pathlib import Path

from pgregent.core.codec import decode, encode
from pgregent.core.errors import Refused
from pgregent.core.routing.route_reports import RouteReport
from pgregent.utilities.atomic_files import write_file

log = logging.getLogger("pgregent")

_SAVE_EVERY_S = 1.0


@dataclass(frozen=True, slots=True, kw_only=True)
class _Additions:
    """What the file has beside the fields of a report. Release 0.4 writes none of it."""

    given: tuple[str, ...] = ()
    strangers: tuple[str, ...] = ()


class StateFile:
    """Keeps the newest report, from which the next start takes the cluster and its members. A gate
    chooses again if the operator has changed its scope, or removed one of its `given` agents."""

    def __init__(
        self,
        path: Path | None,
        given: Collection[str],
        scopes: Collection[str],
        inherited: bytes = b"",
    ) -> None:
        """Without a `path`, the content is `inherited` from the previous process. Raises Refused,
        also for a file with other content, which must not be overwritten."""
        self._path = path
        self._changed = asyncio.Event()
        self._given = tuple(given)
        self.report: RouteReport | None = None
        self.strangers: tuple[str, ...] = ()
        if content := inherited if path is None else _read(path):
            report = decode(RouteReport, content, f"--state-file: {path}")
            additions = decode(_Additions, content, f"--state-file: {path}")
            if set(additions.given) <= set(given) and (not scopes or report.scope in scopes):
                self.update(report, additions.strangers)
            else:
                log.info("--agent or --scope has changed, so the gate chooses its cluster again")

    def update(self, report: RouteReport, strangers: Collection[str]) -> None:
        self.report = report
        self.strangers = tuple(sorted(strangers))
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
        if self.report is None:
            return b""
        additions = _Additions(given=self._given, strangers=self.strangers)
        return json.dumps(json.loads(encode(self.report)) | json.loads(encode(additions))).encode()


def _read(path: Path) -> bytes:
    is_writable = path.parent.is_dir() and os.access(path.parent, os.W_OK)
    if not is_writable or (path.exists() and not path.is_file()):
        raise Refused(
            f"--state-file: cannot write {path}; specify a regular file in a directory that "
            "exists, and that this user can write to"
        )
    return path.read_bytes() if path.exists() else b""

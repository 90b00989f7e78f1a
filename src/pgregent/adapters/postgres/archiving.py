"""Keeps the WAL archive complete across changes of the primary, and reports when it is not."""

import asyncio

from pgregent.adapters.postgres import unarchived
from pgregent.adapters.postgres.copies import Files
from pgregent.adapters.postgres.layout import ServerConfig
from pgregent.adapters.postgres.observe import Observer
from pgregent.core.types import Postgres, Problem
from pgregent.ports.postgres import Upstream


class Archiving:
    """The work on the archive beside one member's server."""

    def __init__(self, observer: Observer, files: Files) -> None:
        self._observer, self._files = observer, files
        self._task: asyncio.Task[None] | None = None
        self.problems: tuple[Problem, ...] = ()
        """What is wrong with archiving now."""

    def before_start(self, config: ServerConfig, upstream: Upstream | None) -> None:
        """Prepare the files of a stopped server that is about to start. Blocks."""

    def begin(
        self, config: ServerConfig, seen: Postgres, upstream: Upstream | None, in_lineage: bool
    ) -> None:
        """Begin the work that is due; called after each observation. `upstream` is the primary, in
        a standby cluster the server that this one streams from. `in_lineage`: this standby's WAL is
        known to be a beginning of the upstream's."""
        if in_lineage and self._task is None:
            self._task = asyncio.create_task(unarchived.archive(config, self._observer.connection))

    def end(self) -> None:
        """End all work: the server stops or starts, or its agent ends."""
        if self._task is not None:
            self._task.cancel()
        self._task = None

"""Tells from the files in pg_wal whether a server works although it does not answer its agent."""

import asyncio
import os
from contextlib import suppress
from math import inf
from pathlib import Path

from pgregent.common.utilities.asyncio_tasks import now

_SAMPLE_EVERY_S = 2.0


def last_wal_write(data_dir: Path) -> float:
    """Return the Unix time of the last write to a file in pg_wal; -inf if there is none. Blocks."""
    newest = -inf
    with suppress(OSError), os.scandir(data_dir / "pg_wal") as files:
        for file in files:
            with suppress(OSError):  # A running server may have recycled it.
                newest = max(newest, file.stat().st_mtime) if file.is_file() else newest
    return newest


class WalWrites:
    """Samples `last_wal_write` in the background, because the disk may hang. It looks only for a
    change, since the wall clock may be wrong."""

    def __init__(self) -> None:
        self._sampling: asyncio.Future[float] | None = None
        self._began_at = -inf
        self._last_write: float | None = None
        self._changed_at = 0.0

    def changed_at(self, data_dir: Path) -> float:
        """Return when a sample last differed from the one before; 0 if none has."""
        if self._sampling is not None and self._sampling.done():
            written = self._sampling.result()
            if self._last_write not in (None, written):
                self._changed_at = self._began_at
            self._last_write = written
            self._sampling = None
        if self._sampling is None and now() - self._began_at >= _SAMPLE_EVERY_S:
            self._began_at = now()
            loop = asyncio.get_running_loop()
            self._sampling = loop.run_in_executor(None, last_wal_write, data_dir)
        return self._changed_at

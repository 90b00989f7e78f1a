"""Hands a copy's recovery its WAL, with each CREATE TABLESPACE redirected (see `new_tablespaces`).

Every segment must be searched before it is replayed, but should be fetched only once, and all of
them would not fit on the disk. So restore_command asks this process for each file, through two
named pipes. A few segments are fetched ahead.
"""

import asyncio
import contextlib
import os
import shlex
from collections.abc import AsyncGenerator
from pathlib import Path

from pgregent.common.utilities.atomic_files import Owner, make_dir, set_owner
from pgregent.common.utilities.wal_names import SEGMENT_NAME, segment_number
from pgregent.core.errors import Refused, Unavailable
from pgregent.operations.backups.restore import new_tablespaces
from pgregent.operations.backups.restore.archive import Archive
from pgregent.operations.backups.restore.wal_search import WalSearch
from pgregent.postgres.pgbackrest.decisions.segments import Segment, Segments
from pgregent.postgres.wal import layout

AHEAD = 3
"""How many segments are fetched ahead of the one that is searched."""
BEHIND = 2
"""How many replayed segments are kept: recovery reads its last record again."""
_DELIVERED = 0
_NOT_ARCHIVED = 1
_FAILED = 2


class CopyWal:
    """Serves the recovery of `place` from `segments`. If the last is partial, it must be in
    pg_wal already. `folder` is created for the fetched ones."""

    def __init__(
        self,
        place: Path,
        folder: Path,
        archive: Archive,
        segments: Segments,
        search: WalSearch,
    ) -> None:
        self._folder = folder
        self._archive = archive
        self._search = search
        self._size = archive.segment_size
        self._segments = segments
        # The backup may contain segments that the archive lacks.
        names = sorted(filter(SEGMENT_NAME.fullmatch, os.listdir(place / "pg_wal")))
        names += (segment.name[:24] for segment in segments[-1:] if not segment.is_whole)
        self._own = {segment_number(name, self._size): place / "pg_wal" / name for name in names}
        self._unsearched = min((*self._own, *(s.number for s in segments[:1])), default=0)
        """The number of the next segment to search."""
        self._fetches: dict[int, asyncio.Task[Path]] = {}
        self._delivered: set[int] = set()
        self._changed: set[int] = set()
        """These are kept, because the archive has them as they were."""
        self._error: Exception | None = None

    @contextlib.asynccontextmanager
    async def serving(self, owner: Owner | None) -> AsyncGenerator[str]:
        """Yield the restore_command. If that has failed, raise the cause: Refused, Unavailable,
        OSError."""
        make_dir(self._folder, owner)
        loop = asyncio.get_running_loop()
        names = asyncio.Queue[str]()
        with contextlib.ExitStack() as stack:
            requests = _open_pipe(self._folder / "requests", owner, stack)
            answers = _open_pipe(self._folder / "answers", owner, stack)
            loop.add_reader(requests, lambda: names.put_nowait(os.read(requests, 99).decode()))
            stack.callback(loop.remove_reader, requests)
            server = asyncio.create_task(self._serve(names, answers))
            folder = shlex.quote(str(self._folder)).replace("%", "%%")
            try:
                yield (
                    f"{{ echo %f > {folder}/requests && read code; }} < {folder}/answers "
                    f'|| exit {_FAILED}; test "$code" = {_DELIVERED} || exit "$code"; '
                    f'cp {folder}/%f "%p" || exit {_FAILED}'
                )
                # The caller goes on to search the last segment.
                kept = {number: self._fetches[number].result() for number in self._delivered}
                self._search.use_files(kept)
            except Refused as error:
                if self._error is not None:
                    raise self._error from error
                raise
            finally:
                tasks = (server, *self._fetches.values())
                for task in tasks:
                    task.cancel()
                await asyncio.gather(*tasks, return_exceptions=True)

    async def _serve(self, names: asyncio.Queue[str], answers: int) -> None:
        while True:
            name = (await names.get()).strip()
            try:
                code = await self._prepare(name)
            except Exception as error:  # Without an answer, the recovery would wait forever.
                self._error = error
                code = _FAILED
            os.write(answers, b"%d\n" % code)

    async def _prepare(self, name: str) -> int:
        """Return the exit code for restore_command. Recovery asks for a segment before it looks
        into pg_wal, and begins with the checkpoint's, before it goes back to the backup's start."""
        number = segment_number(name, self._size)
        while self._unsearched <= number:
            await self._redirect(self._unsearched)
            self._unsearched += 1
        # PostgreSQL would also take a parent timeline's file, and replay it beyond the fork.
        if (segment := self._archived(number)) is None or segment.name != name:
            return _NOT_ARCHIVED
        await self._start_fetch(segment)
        for passed in [n for n in self._delivered - self._changed if n < number - BEHIND]:
            self._delivered.remove(passed)
            self._fetches.pop(passed).result().unlink()
        self._delivered.add(number)
        return _DELIVERED

    async def _redirect(self, number: int) -> None:
        """Change the records that begin in this segment. The last one may end in the next."""
        for segment in filter(None, map(self._archived, range(number, number + 1 + AHEAD))):
            self._start_fetch(segment)
        if (path := await self._file(number)) is None:
            return
        files = {number: path}
        # The recovery may stop before the next file. If not, it gets the same error.
        with contextlib.suppress(Refused, Unavailable):
            if following := await self._file(number + 1):
                files[number + 1] = following
        for lsn, location in await self._search.new_tablespaces_in(number, files):
            self._changed |= {number, (lsn + layout.PAGE) // self._size}
            new_tablespaces.empty_location(files, self._size, lsn, os.fsencode(location))

    def _archived(self, number: int) -> Segment | None:
        """Return the segment with this number, unless it is partial."""
        segment = self._segments.find(number)
        return segment if segment is not None and segment.is_whole else None

    async def _file(self, number: int) -> Path | None:
        segment = self._archived(number)
        return await self._start_fetch(segment) if segment else self._own.get(number)

    def _start_fetch(self, segment: Segment) -> asyncio.Task[Path]:
        if segment.number not in self._fetches:
            self._fetches[segment.number] = asyncio.create_task(self._fetch(segment))
        return self._fetches[segment.number]

    async def _fetch(self, segment: Segment) -> Path:
        path = self._folder / segment.name
        await self._archive.fetch(segment, path)
        self._search.check(segment, path)
        return path


def _open_pipe(path: Path, owner: Owner | None, stack: contextlib.ExitStack) -> int:
    """Create a named pipe, and open both ends: the command then waits only while this one lives."""
    os.mkfifo(path, 0o600)
    set_owner(path, owner)
    descriptor = os.open(path, os.O_RDWR | os.O_NONBLOCK | os.O_NOFOLLOW)
    stack.callback(os.close, descriptor)
    return descriptor

"""Searches archived WAL with pg_waldump."""

import asyncio
import re
from collections.abc import AsyncGenerator, Mapping
from contextlib import suppress
from datetime import UTC, datetime
from pathlib import Path

from pgregent.common.utilities.wal_names import format_lsn, parse_lsn, segment_name
from pgregent.core.errors import Refused
from pgregent.member.server.datadir.recovery import Progress
from pgregent.operations.backups.restore.archive import Archive
from pgregent.postgres.instance import Instance
from pgregent.postgres.pgbackrest.decisions.segments import Segment, Segments
from pgregent.postgres.pgbackrest.programs import READ_TIMEOUT_S, run
from pgregent.postgres.programs.tools import CommandFailed
from pgregent.postgres.wal import layout

_OVERLAP = 1 << 20
"""How far a record other than a commit may continue in the next segment, and still be found."""
_RECORD = re.compile(r"lsn: (\w+/\w+), prev \S+ desc: (.*)")
_TRANSACTION_END = re.compile(r"(?:COMMIT|ABORT)(?:_PREPARED \d+:)? (\S+ \S+) UTC")
_NEW_TABLESPACE = re.compile(r'CREATE \d+ "(/.*)')
_LAST_READ = re.compile(r"error in WAL record at (\w+/\w+)")

Records = list[tuple[int, str]]
"""The LSN of each WAL record, and the text that pg_waldump prints for it after "desc:"."""


class WalSearch:
    """Methods raise Refused, Unavailable, OSError."""

    def __init__(
        self, instance: Instance, archive: Archive, scratch: Path, progress: Progress
    ) -> None:
        self._instance = instance
        self._archive = archive
        self._scratch = scratch
        self._progress = progress
        self._size = archive.segment_size
        self._fetched: dict[int, Segment] = {}
        self._local: Mapping[int, Path] = {}
        self._unread: dict[Segment, str] = {}
        """The segments whose last search stopped before their end, with the reason."""

    async def last_commit(self, segments: Segments, before: int) -> datetime | None:
        """Return when the last transaction before an LSN ended. A rollback counts, as it does for a
        recovery target."""
        earlier = segments.between(stop=-(-before // self._size))
        async for records in self._backwards(earlier, "Transaction", "the last commit"):
            if times := [time for lsn, time in _commits(records) if lsn < before]:
                return max(times)
        return None

    async def first_commit(self, segments: Segments, start: int) -> datetime | None:
        """Return when the first transaction from an LSN on ended."""
        later = segments.between(start // self._size)
        for index in range(len(later)):
            if times := [t for lsn, t in await self._commits_in(later, index) if lsn >= start]:
                return times[0]
        return None

    async def commit_before(self, segments: Segments, at: datetime) -> int:
        """Return the LSN of the commit that precedes the first one after `at`; 0 if there is none.
        This is a binary search, so it reads few segments even of a large archive."""
        low = 0
        high = len(segments)
        below = 0
        within = 0
        while low < high:
            self._progress(
                f"searching for the target: {high - low} of {len(segments)} segments left"
            )
            index = middle = (low + high) // 2
            while not (commits := await self._commits_in(segments, index)) and index > low:
                index -= 1
            later = next((lsn for lsn, time in commits if time > at), None)
            last = max((lsn for lsn, _ in commits if later is None or lsn < later), default=0)
            if later is None:
                low = middle + 1
                below = last or below
            else:
                high = index
                within = last
        found = within or below
        # Damage at the start of a segment also ends the search of the intact one before it.
        for segment in reversed(segments[:high].between(found // self._size)):
            if segment in self._unread:
                raise Refused(
                    f"{segment.name} is damaged, and may have commits from before the target: "
                    f"{self._unread[segment]}; replace that segment, or use --lsn"
                )
        return found

    async def _commits_in(self, segments: Segments, index: int) -> list[tuple[int, datetime]]:
        """Return a segment's commits; none if it is unreadable, which may be past the target."""
        segment = segments[index]
        with suppress(Refused, IndexError):
            await self._fetch(segments[index + 1])  # The last record may end there.
        try:
            start = segment.number * self._size
            return _commits(await self._dump(segment, start, "--rmgr=Transaction"))
        except Refused as error:
            self._unread[segment] = str(error)
            return []

    async def restore_point(self, segments: Segments, name: str) -> int | None:
        """Return the LSN of the last restore point with this name."""
        async for records in self._backwards(segments, "XLOG", f"the restore point {name}"):
            if found := [lsn for lsn, text in records if text == f"RESTORE_POINT {name}"]:
                return found[-1]
        return None

    def use_files(self, files: Mapping[int, Path]) -> None:
        """Read the segments with these numbers from these files, instead of fetching them."""
        for number in self._fetched:
            self._path(number).unlink()
        self._fetched.clear()
        self._local = files

    async def new_tablespaces(self, segments: Segments) -> Records:
        """Return the LSN and location of each CREATE TABLESPACE."""
        found: Records = []
        async for records in self._backwards(segments, "Tablespace", "new tablespaces"):
            found += _new_tablespaces(records)
        return found

    async def new_tablespaces_in(self, number: int, files: Mapping[int, Path]) -> Records:
        """Likewise for the records that begin in one segment. `files` has that segment and, if
        there is one, the next."""
        self.use_files(files)
        if number + 1 in files:
            await self._fetch(Segment(number=number + 1, name=files[number + 1].name))
        segment = Segment(number=number, name=files[number].name)
        records = await self._dump(segment, number * self._size, "--rmgr=Tablespace")
        return _new_tablespaces(records)

    def check(self, segment: Segment, path: Path) -> None:
        """Raise Refused unless the file's size and header are those of this segment."""
        with path.open("rb") as file:
            try:
                layout.check_segment(file, segment.name, self._archive.sample.system_id)
            except Refused as error:
                text = str(error).replace(file.name, segment.name)
                raise Refused(f"in the archive, {text}") from error

    async def has_record_from(self, segments: Segments, lsn: int) -> bool:
        """True if a complete record begins at or after `lsn`."""
        later = segments.between(lsn // self._size)
        if len(later) > 2:
            return True
        for segment in reversed(later):
            start = max(lsn, segment.number * self._size)
            if await self._dump(segment, start, "--limit=1"):
                return True
        return False

    async def continues_after(self, last: Segment, lsn: int) -> bool:
        """True if a record, valid or not, begins at or after `lsn`, and ends within `last`."""
        await self._fetch(last)
        return await asyncio.to_thread(self._continues_after, last, lsn)

    def _continues_after(self, last: Segment, lsn: int) -> bool:
        size = self._size
        first = last.number * self._size
        begin = layout.record_start(lsn, size)
        with self._path(last.number).open("rb") as file:
            length = layout.record_length(file, begin - first) if first <= begin else 0
            if length >= layout.RECORD_HEADER and last.is_whole:
                fits = length < size and layout.record_end(begin, length, size) <= first + size
                if fits:
                    return True
            for page in range(max(first, begin + -begin % layout.PAGE), first + size, layout.PAGE):
                header = layout.page_header(file, page - first)
                room = layout.PAGE - layout.record_start(page, size) % layout.PAGE
                if header.address == page and header.continued < room:
                    return True
        return False

    async def _backwards(
        self, segments: Segments, manager: str, sought: str
    ) -> AsyncGenerator[Records]:
        for count, segment in enumerate(reversed(segments)):
            if count % 16 == 1:
                self._progress(f"searching for {sought}: {count} of {len(segments)} segments")
            yield await self._dump(segment, segment.number * self._size, f"--rmgr={manager}")

    def _path(self, number: int) -> Path:
        # pg_waldump reads only one timeline's files.
        return self._scratch / segment_name(1, number, self._size)

    async def _fetch(self, segment: Segment) -> None:
        """Fetch the segment, and keep only its successor."""
        for number, kept in list(self._fetched.items()):
            if kept != segment and number != segment.number + 1:
                self._path(number).unlink()
                del self._fetched[number]
        if segment.number not in self._fetched:
            self._path(segment.number).unlink(missing_ok=True)
            if segment.number in self._local:
                self._path(segment.number).symlink_to(self._local[segment.number])
            else:
                await self._archive.fetch(segment, self._path(segment.number))
            self.check(segment, self._path(segment.number))
            self._fetched[segment.number] = segment

    async def _dump(self, segment: Segment, start: int, option: str) -> Records:
        await self._fetch(segment)
        end = (segment.number + 1) * self._size
        output = self._scratch / "records"
        overlap = self._size if option == "--rmgr=Transaction" else _OVERLAP
        until = end + (overlap if segment.number + 1 in self._fetched else 0)
        program = self._instance.bin_dir / "pg_waldump"
        limits = (f"--start={format_lsn(start)}", f"--end={format_lsn(until)}")
        argv = [program, f"--path={self._scratch}", *limits, option]
        env = {"TZ": "UTC", "LC_ALL": "C"}
        failure = f"could not run {program}"
        self._unread.pop(segment, None)
        try:
            await run(self._instance, argv, failure, output=output, env=env, timeout=READ_TIMEOUT_S)
        except CommandFailed as error:
            if error.exit_code != 1:  # It also fails at the end of WAL.
                raise
            if not (last := _LAST_READ.search(str(error))) or parse_lsn(last[1]) < end:
                self._unread[segment] = str(error).removeprefix(f"{failure}: ")
        return await asyncio.to_thread(_records, output, end)


def _new_tablespaces(records: Records) -> Records:
    matches = ((lsn, _NEW_TABLESPACE.match(text)) for lsn, text in records)
    return [(lsn, match[1].removesuffix('"')) for lsn, match in matches if match]


def _commits(records: Records) -> list[tuple[int, datetime]]:
    found = ((lsn, _TRANSACTION_END.match(text)) for lsn, text in records)
    return [(lsn, datetime.fromisoformat(m[1]).replace(tzinfo=UTC)) for lsn, m in found if m]


def _records(output: Path, end: int) -> Records:
    with output.open(errors="surrogateescape") as lines:
        found = ((parse_lsn(m[1]), m[2]) for m in map(_RECORD.search, lines) if m)
        return [record for record in found if record[0] < end]

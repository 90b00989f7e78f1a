"""Completes a sealed standby's WAL from the disk of a member whose server is stopped or locked.

Recovery polls pg_wal for new WAL. The standby's last segment is extended in place, as a walreceiver
would do. A further segment is installed only once it has been fetched whole.
"""

from collections.abc import Awaitable, Callable
from pathlib import Path

from pgregent.common.utilities.asyncio_tasks import FileRunner
from pgregent.common.utilities.atomic_files import file_errors
from pgregent.common.utilities.wal_names import segment_name
from pgregent.core.errors import Refused
from pgregent.postgres.instance import Directories
from pgregent.postgres.wal.segment_files import MAX_PART, NewSegment, extend_segment
from pgregent.postgres.wal.segments import segment_size
from pgregent.postgres.wal.timelines import newest_segment

Fetch = Callable[[int, int, int], Awaitable[tuple[int, bytes]]]
"""Takes a segment number and start and end offsets; returns the segment's timeline and that part of
it, from the other member."""


def read_part(data_dir: Path, number: int, start: int, end: int) -> tuple[int, bytes]:
    """Return the timeline of segment `number` and its bytes `start` to `end`. Raises Refused."""
    if not 0 <= start < end <= min(segment_size(data_dir), start + MAX_PART):
        raise Refused(f"invalid byte range {start} to {end} for a WAL segment")
    found = newest_segment(data_dir, number)
    if found is None:
        raise Refused(f"WAL segment number {number} is not in {data_dir / 'pg_wal'}")
    timeline, path = found
    with file_errors(f"could not read {path}"), open(path, "rb") as segment:
        segment.seek(start)
        return timeline, segment.read(end - start)


async def fetch_missing_wal(
    dirs: Directories, files: FileRunner, fetch: Fetch, end: int, until: int
) -> None:
    """Add the WAL from this standby's `end` of WAL to `until`. Raises Refused, Unavailable."""
    at = end
    size = await files(segment_size, dirs.data_dir)
    while at < until:
        number, start = divmod(at, size)
        at = min(until, (number + 1) * size)
        stop = at - number * size
        timeline, data = await fetch(number, start, min(start + MAX_PART, stop))
        path = dirs.data_dir / "pg_wal" / segment_name(timeline, number, size)
        if start:
            await files(extend_segment, path, start, data, size)
            at = min(at, number * size + start + MAX_PART)
            continue
        with await files(NewSegment, path, dirs.owner) as segment:
            await files(segment.write, 0, data)
            for offset in range(MAX_PART, stop, MAX_PART):
                found, data = await fetch(number, offset, min(offset + MAX_PART, stop))
                if found != timeline:
                    raise Refused(f"the other member changed timeline while sending {path.name}")
                await files(segment.write, offset, data)
            await files(segment.install, size, None)

"""Reads and writes the timeline history files in pg_wal."""

from contextlib import suppress
from operator import itemgetter
from pathlib import Path

from pgregent.common.utilities.atomic_files import (
    Owner,
    file_errors,
    fsync_dir,
    remove_file,
    write_file,
)
from pgregent.common.utilities.timeline_history import (
    HISTORY_NAME,
    STUB,
    HistoryEntry,
    history_name,
    is_stub,
    parse_history,
    real_forks,
)
from pgregent.common.utilities.wal_names import (
    format_lsn,
    segment_name,
    segment_number,
    timeline_of,
    without_timeline,
)
from pgregent.core.errors import Bug
from pgregent.postgres.wal import segments
from pgregent.postgres.wal.listing import list_wal


def wal_timeline_at(data_dir: Path, lsn: int) -> int | None:
    """Return the timeline of the WAL that ends at `lsn` (> 0); None if no segment file covers it.

    This is the highest timeline among the segment files that contain the byte before `lsn`.
    Preallocated files have later numbers, so they do not count. A timeline's first file counts only
    after the fork: before the fork it contains the parent's WAL. Raises Refused.
    """
    if lsn <= 0:
        raise Bug(f"no WAL ends at {lsn}")
    size = segments.segment_size(data_dir)
    wanted = without_timeline(segment_name(0, (lsn - 1) // size, size))
    timelines = {timeline_of(name) for name in list_wal(data_dir).segments if name.endswith(wanted)}
    if not timelines:
        return None
    timeline = max(_with_history(timelines, data_dir))
    while lineage := parse_history(read_history(data_dir, timeline)):
        if lsn > lineage[-1].switch_lsn:
            break
        timeline = lineage[-1].timeline
    return timeline


def _with_history(timelines: set[int], data_dir: Path) -> set[int]:
    """Return those of `timelines` that a history file names; all of them if none is named.
    pg_rewind may leave segments of an abandoned timeline, but removes its history file."""
    if len(timelines) < 2:
        return timelines  # The usual case: avoid reading every history file.
    known = {1}
    for timeline in _history_numbers(data_dir):
        if timelines <= known:
            break  # The newest file usually names them all.
        if lineage := parse_history(read_history(data_dir, timeline)):
            known.update((timeline, *(entry.timeline for entry in lineage)))
    return timelines & known or timelines


def _history_numbers(data_dir: Path) -> list[int]:
    """Return the timelines with a history file or stub in pg_wal, highest first. Each failover adds
    a file, and a line to all later ones, so a failover should read as few as possible."""
    names = (HISTORY_NAME.fullmatch(name) for name in list_wal(data_dir).others)
    return sorted((int(match[1], 16) for match in names if match), reverse=True)


def history_files(data_dir: Path) -> dict[int, bytes]:
    """Return all history files in pg_wal by timeline, including stubs. Raises Refused."""
    directory = data_dir / "pg_wal"
    found = [match for name in list_wal(data_dir).others if (match := HISTORY_NAME.fullmatch(name))]
    with file_errors(f"could not read the timeline history in {directory}"):
        return {int(match[1], 16): (directory / match[0]).read_bytes() for match in found}


def read_history(data_dir: Path, timeline: int) -> bytes:
    """Return the history file of `timeline`; empty if there is none. Raises Refused."""
    path = data_dir / "pg_wal" / history_name(timeline)
    with file_errors(f"could not read {path}"), suppress(FileNotFoundError):
        return path.read_bytes()
    return b""


def newest_history(data_dir: Path) -> int:
    """Return the highest timeline with a history file or stub in pg_wal; 1 if there is none."""
    return max(_history_numbers(data_dir), default=1)


def newest_timeline(data_dir: Path) -> tuple[int, bytes]:
    """Return the highest timeline whose history is not a stub, and that history. Raises Refused."""
    histories = ((n, read_history(data_dir, n)) for n in _history_numbers(data_dir))
    return next((found for found in histories if not is_stub(found[1])), (1, b""))


def forks(data_dir: Path) -> dict[int, HistoryEntry]:
    """Return the fork at which the newest timeline and each ancestor began. Raises Refused."""
    newest, history = newest_timeline(data_dir)
    lineage = parse_history(history)
    children = [*(entry.timeline for entry in lineage[1:]), newest]
    return dict(zip(children, lineage, strict=False))


def last_fork_lsn(data_dir: Path) -> int:
    """Return the highest LSN at which any history file has a fork; 0 if none has. If the WAL goes
    beyond it, a promotion leaves nothing for `correct_fork` to correct. Raises Refused."""
    lines = {line for content in history_files(data_dir).values() for line in content.splitlines()}
    return max((entry.switch_lsn for line in lines for entry in parse_history(line)), default=0)


def segment_in_history(history: bytes, timeline: int, number: int, size: int) -> str:
    """Return the file name of segment `number` on the path to `timeline`, which has this `history`.
    At a fork this is the later timeline's file, which begins with the earlier one's WAL."""
    lineage = parse_history(history)
    timelines = [*(entry.timeline for entry in lineage), timeline]
    begun = (entry.switch_lsn // size <= number for entry in lineage)
    return segment_name(timelines[sum(begun)], number, size)


def write_stubs(data_dir: Path, below: int, owner: Owner | None = None) -> None:
    """Write a stub for each timeline from 2 to `below` - 1 that has no history file. Raises
    Refused."""
    existing = set(_history_numbers(data_dir))
    for timeline in range(2, below):
        if timeline not in existing:
            write_file(data_dir / "pg_wal" / history_name(timeline), STUB, owner)


def ancestor_histories(history: bytes) -> dict[int, bytes]:
    """Return the history files of the ancestors that `history` names. PostgreSQL starts a
    timeline's file with its parent's, so each is a prefix of `history`. Raises Refused."""
    lines = history.splitlines(keepends=True)
    named = [(at, entry.timeline) for at, line in enumerate(lines) for entry in parse_history(line)]
    return {timeline: b"".join(lines[:at]).rstrip(b"\n") + b"\n" for at, timeline in named[1:]}


def write_history_chain(
    data_dir: Path, timeline: int, history: bytes, owner: Owner | None = None
) -> None:
    """Write the `history` of `timeline` to pg_wal, and a file for each lower timeline: the real one
    for an ancestor, otherwise a stub. Recovery stops searching for newer timelines at the first
    missing file. Existing real files are kept. Raises Refused."""
    existing = history_files(data_dir)
    real = {**ancestor_histories(history), timeline: history}
    # Highest first: recovery must not find a stub before the real file above it exists.
    for number in range(timeline, 1, -1):
        local = existing.get(number)
        if local is None or (real.get(number, local) != local and is_stub(local)):
            write_file(data_dir / "pg_wal" / history_name(number), real.get(number, STUB), owner)


def correct_fork(data_dir: Path, timeline: int, owner: Owner | None = None) -> HistoryEntry:
    """Return where `timeline`, which this server has just begun, forks from its parent.

    This also corrects the history file; see `real_forks`. Otherwise standbys would request WAL that
    does not exist, and pg_rewind would use the wrong fork. Raises Refused.
    """
    recorded = parse_history(read_history(data_dir, timeline))
    entries = real_forks(recorded)
    if entries != recorded[: len(entries)]:
        lines = [f"{e.timeline}\t{format_lsn(e.switch_lsn)}\tpgregent" for e in entries]
        write_file(data_dir / "pg_wal" / history_name(timeline), "\n".join(lines) + "\n", owner)
    return entries[-1]


def remove_trailing_stubs(data_dir: Path) -> None:
    """Remove the stubs above the newest real timeline. Call this before every start: such a stub
    makes a standby fail with "unexpected timeline ID". Raises Refused."""
    newest = newest_timeline(data_dir)[0]
    for timeline in sorted(n for n in _history_numbers(data_dir) if n > newest):
        remove_file(data_dir / "pg_wal" / history_name(timeline))


def set_aside_above(data_dir: Path, timeline: int) -> None:
    """Rename the segments of timelines above `timeline` to *.partial.

    Recovery ignores *.partial, and PostgreSQL removes such files along with old WAL. Call this only
    before the member starts as a new incarnation: the segments may contain WAL that it has
    acknowledged. Raises Refused.
    """
    directory = data_dir / "pg_wal"
    above = sorted(name for name in list_wal(data_dir).segments if timeline_of(name) > timeline)
    with file_errors(f"could not rename WAL segments to *.partial in {directory}"):
        for name in above:
            (directory / name).replace(directory / f"{name}.partial")
        if above:
            fsync_dir(directory)


def newest_segments(data_dir: Path) -> dict[int, tuple[int, Path]]:
    """Map each segment number to the highest timeline that has the segment, and its file. Abandoned
    timelines are ignored. Raises Refused."""
    size = segments.segment_size(data_dir)
    return {
        segment_number(name, size): (timeline_of(name), data_dir / "pg_wal" / name)
        for name in sorted(_live_segments(data_dir))
    }


def newest_segment(data_dir: Path, number: int) -> tuple[int, Path] | None:
    """Return one entry of `newest_segments`, at a fraction of its cost. Raises Refused."""
    wanted = without_timeline(segment_name(0, number, segments.segment_size(data_dir)))
    newest = max([name for name in _live_segments(data_dir) if name.endswith(wanted)], default="")
    return (timeline_of(newest), data_dir / "pg_wal" / newest) if newest else None


def oldest_segment(data_dir: Path) -> int | None:
    """Return the lowest number in `newest_segments`, at a fraction of its cost. Raises Refused."""
    oldest = min(_live_segments(data_dir), key=itemgetter(slice(8, None)), default="")
    return segment_number(oldest, segments.segment_size(data_dir)) if oldest else None


def _live_segments(data_dir: Path) -> list[str]:
    """Return the segments' names, except those of abandoned timelines. There can be tens of
    thousands, so this only compares text."""
    names = list_wal(data_dir).segments
    timelines = {start: timeline_of(start) for start in {name[:8] for name in names}}
    known = _with_history(set(timelines.values()), data_dir)
    return [name for name in names if timelines[name[:8]] in known]

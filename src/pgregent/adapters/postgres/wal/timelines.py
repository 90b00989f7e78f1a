"""Reads and writes the timeline history files in pg_wal."""

import re
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

from pgregent.adapters.postgres.atomic_files import Owner, fsync_dir, remove_file, write_file
from pgregent.adapters.postgres.wal import segments
from pgregent.adapters.postgres.wal.segments import file_errors, file_names, segment_names
from pgregent.core.errors import Bug, Refused

# Every member writes the same bytes: archives compare files, and members copy them from each other.
STUB = b"# pgregent: nobody was promoted to this timeline\n"
_HISTORY = re.compile(r"([0-9A-F]{8})\.history")
_ENTRY = re.compile(r"\s*(\d+)\s+([0-9A-Fa-f]{1,8}/[0-9A-Fa-f]{1,8})(?:\s+(.*))?")


def wal_timeline_at(data_dir: Path, lsn: int) -> int | None:
    """The timeline of the WAL that ends at `lsn`; None: no segment file covers it.

    It is the highest timeline among the segment files that hold the byte before `lsn` (> 0). Files
    that PostgreSQL allocated in advance have later numbers, so they do not count. The first file of
    a timeline counts only behind the fork: before it the file has the parent's WAL. Raises Refused.
    """
    if lsn <= 0:
        raise Bug(f"no WAL ends at {lsn}")
    size = segments.segment_size(data_dir)
    wanted = segments.segment_name(0, (lsn - 1) // size, size)[8:]
    timelines = {int(name[:8], 16) for name in segment_names(data_dir) if name[8:] == wanted}
    if not timelines:
        return None
    timeline = max(_with_history(timelines, data_dir))
    while lineage := parse_history(read_history(data_dir, timeline)):
        if lsn > lineage[-1].switch_lsn:
            break
        timeline = lineage[-1].timeline
    return timeline


def _with_history(timelines: set[int], data_dir: Path) -> set[int]:
    """Those of `timelines` that recovery can know of; all, if it knows of none. pg_rewind may leave
    segments of an abandoned timeline, but removes its history file."""
    if len(timelines) < 2:
        return timelines  # The usual case must not read a file for each timeline there ever was.
    known = {1}
    for timeline, content in history_files(data_dir).items():
        if lineage := parse_history(content):
            known.update((timeline, *(entry.timeline for entry in lineage)))
    return timelines & known or timelines


@dataclass(frozen=True, slots=True)
class HistoryEntry:
    """The lineage left `timeline` at `switch_lsn`."""

    timeline: int
    switch_lsn: int


def parse_history(content: bytes) -> tuple[HistoryEntry, ...]:
    """The ancestors in a history file, oldest first; none in a stub. Raises Refused."""
    entries: list[HistoryEntry] = []
    for line in content.decode("utf-8", "replace").splitlines():
        if not line.strip() or line.lstrip().startswith("#"):
            continue
        found = _ENTRY.fullmatch(line)
        if found is None or (entries and int(found[1]) <= entries[-1].timeline):
            raise Refused(f"corrupt timeline history: {line!r}; restore the file from a member")
        entries.append(HistoryEntry(int(found[1]), segments.parse_lsn(found[2])))
    return tuple(entries)


def is_stub(content: bytes) -> bool:
    """Whether a history file names no ancestor: nobody was promoted to that timeline."""
    return not parse_history(content)


def fork_point(history: bytes, timeline: int) -> int | None:
    """The LSN where the lineage of `history` left `timeline`; None if `timeline` is not in it."""
    return next((e.switch_lsn for e in parse_history(history) if e.timeline == timeline), None)


def history_name(timeline: int) -> str:
    """The file name of the history of `timeline` (>= 2)."""
    return f"{timeline:08X}.history"


def history_files(data_dir: Path) -> dict[int, bytes]:
    """All history files in pg_wal by timeline, stubs included. Raises Refused."""
    directory = data_dir / "pg_wal"
    found = [match for name in file_names(directory) if (match := _HISTORY.fullmatch(name))]
    with file_errors(f"cannot read the timeline history in {directory}"):
        return {int(match[1], 16): (directory / match[0]).read_bytes() for match in found}


def read_history(data_dir: Path, timeline: int) -> bytes:
    """Return the history file of `timeline`; empty if there is none. Raises Refused."""
    path = data_dir / "pg_wal" / history_name(timeline)
    with file_errors(f"cannot read {path}"), suppress(FileNotFoundError):
        return path.read_bytes()
    return b""


def newest_history(data_dir: Path) -> int:
    """The highest timeline with a history file in pg_wal, stubs included; 1 if there is none."""
    names = (_HISTORY.fullmatch(name) for name in file_names(data_dir / "pg_wal"))
    return max((int(match[1], 16) for match in names if match), default=1)


def newest_timeline(data_dir: Path) -> tuple[int, bytes]:
    """The highest timeline whose history file is no stub, and that file. Raises Refused."""
    files = history_files(data_dir)
    newest = max((n for n, content in files.items() if not is_stub(content)), default=1)
    return newest, files.get(newest, b"")


def forks(data_dir: Path) -> dict[int, HistoryEntry]:
    """Where each timeline of the newest lineage began. Raises Refused."""
    newest, history = newest_timeline(data_dir)
    lineage = parse_history(history)
    children = [*(entry.timeline for entry in lineage[1:]), newest]
    return dict(zip(children, lineage, strict=False))


def file_of(history: bytes, timeline: int, number: int, size: int) -> str:
    """The name of the file that has all WAL in the segment `number` of the lineage of `timeline`,
    which has this `history`: later timelines' files begin with what earlier ones wrote."""
    lineage = parse_history(history)
    timelines = [*(entry.timeline for entry in lineage), timeline]
    begun = (entry.switch_lsn // size <= number for entry in lineage)
    return segments.segment_name(timelines[sum(begun)], number, size)


def ensure_history(
    data_dir: Path,
    complete: Mapping[int, bytes | None],
    *,
    below: int,
    owner: Owner | None = None,
) -> tuple[int, ...]:
    """Give pg_wal a history file for every timeline from 2 to `below` - 1; returns those written.

    Real histories come from `complete` (also those of `below` and above), and every other file is a
    stub. A real history replaces a stub, and nothing replaces a real one. Raises Refused when two
    real ones differ: then two servers were promoted to that timeline.
    """
    have = history_files(data_dir)
    written: list[int] = []
    for timeline in sorted({*range(2, below), *(n for n in complete if n >= 2)}):
        local, given = have.get(timeline), complete.get(timeline)
        if given is None or is_stub(given):
            if local is not None or timeline >= below:
                continue
            given = STUB
        elif local is not None and not is_stub(local):
            if (ours := parse_history(local)) != (theirs := parse_history(given)):
                raise Refused(
                    f"timeline {timeline} has two histories: {ours} in {data_dir} and {theirs} in "
                    "the cluster; this server was promoted by somebody else: "
                    "clone it from the primary"
                )
            continue
        write_file(data_dir / "pg_wal" / history_name(timeline), given, owner)
        written.append(timeline)
    return tuple(written)


def ancestor_histories(history: bytes) -> dict[int, bytes]:
    """The history files of the ancestors that `history` names. PostgreSQL begins a timeline's file
    with its parent's, so each is a beginning of `history`. Raises Refused."""
    found: dict[int, bytes] = {}
    lines = history.splitlines(keepends=True)
    for number, line in enumerate(lines):
        before = b"".join(lines[:number]).rstrip(b"\n") + b"\n"
        if (entries := parse_history(line)) and not is_stub(before):
            found[entries[0].timeline] = before
    return found


def fill_history(data_dir: Path, timeline: int, history: bytes, owner: Owner | None = None) -> None:
    """Give pg_wal the file `history` of `timeline`, and one for each lower number: the real one of
    an ancestor, else a stub. Recovery stops looking for newer timelines at the first missing file.
    Real files that are there stay. Raises Refused."""
    have, real = history_files(data_dir), {**ancestor_histories(history), timeline: history}
    # Downwards: recovery must not find a stub before it can find the real file above.
    for number in range(timeline, 1, -1):
        local = have.get(number)
        if local is None or (number in real and is_stub(local)):
            write_file(data_dir / "pg_wal" / history_name(number), real.get(number, STUB), owner)


def correct_fork(data_dir: Path, timeline: int, owner: Owner | None = None) -> HistoryEntry:
    """Where `timeline`, which this server has just begun, leaves its parent.

    PostgreSQL names as the parent the newest timeline that the standby had heard of, even if its
    log ends before that timeline's fork. Standbys would ask for WAL that is not there, and
    pg_rewind would look for the fork in the wrong place, so the history file is corrected. Raises
    Refused.
    """
    path = data_dir / "pg_wal" / history_name(timeline)
    lineage = parse_history(history_files(data_dir)[timeline])
    end = lineage[-1].switch_lsn
    real = next(n for n, entry in enumerate(lineage) if entry.switch_lsn >= end)
    if lineage[real].switch_lsn == end:
        return lineage[real]
    fork = HistoryEntry(lineage[real].timeline, end)
    lines = [
        f"{e.timeline}\t{segments.format_lsn(e.switch_lsn)}\tpgregent"
        for e in (*lineage[:real], fork)
    ]
    write_file(path, "\n".join(lines) + "\n", owner)
    return fork


def remove_late_stubs(data_dir: Path) -> tuple[int, ...]:
    """Remove the stubs above the newest real timeline; returns their timelines. Call this before
    every start: with such a stub a standby does not start ("unexpected timeline ID"). Raises
    Refused."""
    newest = newest_timeline(data_dir)[0]
    late = tuple(sorted(n for n in history_files(data_dir) if n > newest))
    for timeline in late:
        remove_file(data_dir / "pg_wal" / history_name(timeline))
    return late


def set_aside_above(data_dir: Path, timeline: int) -> tuple[str, ...]:
    """Rename the segments of timelines above `timeline` to *.partial; returns their old names.

    Recovery does not read *.partial, and PostgreSQL removes them when it removes old WAL. Call this
    only before the member starts as a new incarnation: the segments may have WAL that it has
    acknowledged. Raises Refused.
    """
    directory = data_dir / "pg_wal"
    above = tuple(sorted(name for name in segment_names(data_dir) if int(name[:8], 16) > timeline))
    with file_errors(f"cannot set segments aside in {directory}"):
        for name in above:
            (directory / name).replace(directory / f"{name}.partial")
        if above:
            fsync_dir(directory)
    return above


def newest_segments(data_dir: Path) -> dict[int, tuple[int, Path]]:
    """Timeline and file of each segment, by number: the highest timeline that has it, abandoned
    ones aside. Raises Refused."""
    timelines = {name: int(name[:8], 16) for name in sorted(segment_names(data_dir))}
    known, size = _with_history(set(timelines.values()), data_dir), segments.segment_size(data_dir)
    return {
        segments.segment_number(name, size): (timeline, data_dir / "pg_wal" / name)
        for name, timeline in timelines.items()
        if timeline in known
    }

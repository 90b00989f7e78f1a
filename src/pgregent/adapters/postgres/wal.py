"""Reads, and where necessary corrects, the WAL and timeline history files of a data directory."""

import os
import re
import struct
import subprocess
import sys
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import BinaryIO

from pgregent.adapters.postgres.render import Owner, fsync_dir, refusal, write_file
from pgregent.core.errors import Bug, Refused, Unavailable

# Every member writes the same bytes: archives compare files, and members copy them from each other.
STUB = b"# pgregent: nobody was promoted to this timeline\n"

_SEGMENT = re.compile(r"([0-9A-F]{8})([0-9A-F]{8})([0-9A-F]{8})")
_HISTORY = re.compile(r"([0-9A-F]{8})\.history")
_LSN = re.compile(r"([0-9A-Fa-f]{1,8})/([0-9A-Fa-f]{1,8})")
_ENTRY = re.compile(r"\s*(\d+)\s+([0-9A-Fa-f]{1,8}/[0-9A-Fa-f]{1,8})(?:\s+(.*))?")
_FLOAT_FORMAT = struct.pack("=d", 1234567.0)
"""A constant in the control file. Its offset depends on the version; what follows it does not."""
_SIZES = struct.Struct("=12xI")
"""Behind it: blcksz, relseg_size, xlog_blcksz and xlog_seg_size."""
_SEGMENT_SIZES = frozenset(1 << bits for bits in range(20, 31))


def segment_size(data_dir: Path) -> int:
    """The bytes in a WAL segment of this cluster. Cheap, and right also while a server writes the
    control file: this part of it never changes. Raises Refused."""
    path = data_dir / "global" / "pg_control"
    try:
        sizes = path.read_bytes().partition(_FLOAT_FORMAT)[2]
    except OSError as error:
        raise refusal(error, f"cannot read {path}") from error
    size: int = _SIZES.unpack_from(sizes)[0] if len(sizes) >= _SIZES.size else 0
    if size not in _SEGMENT_SIZES:
        raise Refused(f"{path} has no WAL segment size; is it of PostgreSQL 14 to 18, and intact?")
    return size


def parse_lsn(text: str) -> int:
    """The byte position of "X/Y". Raises Refused."""
    found = _LSN.fullmatch(text)
    if found is None:
        raise Refused(f"{text!r} is not an LSN; expected two hexadecimal numbers like 0/3000148")
    return (int(found[1], 16) << 32) | int(found[2], 16)


def format_lsn(lsn: int) -> str:
    """PostgreSQL's text of the byte position `lsn` (0..2**64-1)."""
    if not 0 <= lsn < 1 << 64:
        raise Bug(f"LSN {lsn}")
    return f"{lsn >> 32:X}/{lsn & 0xFFFFFFFF:X}"


def wal_timeline_at(data_dir: Path, lsn: int) -> int | None:
    """The timeline of the WAL that ends at `lsn`; None: no segment file covers it.

    It is the highest timeline among the segment files that hold the byte before `lsn` (> 0). Files
    that PostgreSQL allocated in advance have later numbers, so they do not count. The first file of
    a timeline counts only behind the fork: before it the file has the parent's WAL. Raises Refused.
    """
    if lsn <= 0:
        raise Bug(f"no WAL ends at {lsn}")
    size = segment_size(data_dir)
    wanted = (lsn - 1) // size
    per_file = (1 << 32) // size
    timelines = [
        int(found[1], 16)
        for name in _names(data_dir / "pg_wal")
        if (found := _SEGMENT.fullmatch(name))
        and int(found[2], 16) * per_file + int(found[3], 16) == wanted
    ]
    if not timelines:
        return None
    timeline = max(_with_history(set(timelines), data_dir))
    while lineage := parse_history(_history_file(data_dir, timeline)):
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


def _names(directory: Path) -> list[str]:
    try:
        return os.listdir(directory)
    except OSError as error:
        raise refusal(error, f"cannot list {directory}") from error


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
        entries.append(HistoryEntry(int(found[1]), parse_lsn(found[2])))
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
    found = [match for name in _names(directory) if (match := _HISTORY.fullmatch(name))]
    try:
        return {int(match[1], 16): (directory / match[0]).read_bytes() for match in found}
    except OSError as error:
        raise refusal(error, f"cannot read the timeline history in {directory}") from error


def _history_file(data_dir: Path, timeline: int) -> bytes:
    path = data_dir / "pg_wal" / history_name(timeline)
    try:
        return path.read_bytes()
    except FileNotFoundError:
        return b""
    except OSError as error:
        raise refusal(error, f"cannot read {path}") from error


def newest_history(data_dir: Path) -> int:
    """The highest timeline with a history file in pg_wal, stubs included; 1 if there is none."""
    names = (_HISTORY.fullmatch(name) for name in _names(data_dir / "pg_wal"))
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


def segment_name(timeline: int, number: int, size: int) -> str:
    """The file name of a segment of `size` bytes; the first one has number 0."""
    log, rest = divmod(number, (1 << 32) // size)
    return f"{timeline:08X}{log:08X}{rest:08X}"


def segment_number(name: str, size: int) -> int:
    """The number of the segment of `size` bytes that the file `name` is of."""
    return int(name[8:16], 16) * ((1 << 32) // size) + int(name[16:24], 16)


def segment_names(data_dir: Path) -> list[str]:
    """The names of all segment files. Raises Refused."""
    return [name for name in _names(data_dir / "pg_wal") if _SEGMENT.fullmatch(name)]


def file_of(history: bytes, timeline: int, number: int, size: int) -> str:
    """The name of the file that has all WAL in the segment `number` of the lineage of `timeline`,
    which has this `history`: later timelines' files begin with what earlier ones wrote."""
    lineage = parse_history(history)
    timelines = [*(entry.timeline for entry in lineage), timeline]
    begun = (entry.switch_lsn // size <= number for entry in lineage)
    return segment_name(timelines[sum(begun)], number, size)


def newest_segments(data_dir: Path) -> dict[int, tuple[int, Path]]:
    """Timeline and file of each segment, by number: the highest timeline that has it, abandoned
    ones aside. Raises Refused."""
    timelines = {name: int(name[:8], 16) for name in sorted(segment_names(data_dir))}
    known, size = _with_history(set(timelines.values()), data_dir), segment_size(data_dir)
    return {
        segment_number(name, size): (timeline, data_dir / "pg_wal" / name)
        for name, timeline in timelines.items()
        if timeline in known
    }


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
            _same_history(data_dir, timeline, local, given)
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
    lines = [f"{e.timeline}\t{format_lsn(e.switch_lsn)}\tpgregent" for e in (*lineage[:real], fork)]
    write_file(path, "\n".join(lines) + "\n", owner)
    return fork


def _same_history(data_dir: Path, timeline: int, local: bytes, given: bytes) -> None:
    if parse_history(local) != parse_history(given):
        raise Refused(
            f"timeline {timeline} has two histories: {parse_history(local)} in {data_dir} and "
            f"{parse_history(given)} in the cluster; this server was promoted by somebody else: "
            "clone it from the primary"
        )


def remove_late_stubs(data_dir: Path) -> tuple[int, ...]:
    """Remove the stubs above the newest real timeline; returns their timelines. Call this before
    every start: with such a stub a standby does not start ("unexpected timeline ID"). Raises
    Refused."""
    files = history_files(data_dir)
    newest = max((n for n, content in files.items() if not is_stub(content)), default=1)
    late = tuple(sorted(n for n in files if n > newest))
    directory = data_dir / "pg_wal"
    try:
        for timeline in late:
            (directory / history_name(timeline)).unlink()
        if late:
            fsync_dir(directory)
    except OSError as error:
        raise refusal(error, f"cannot remove a stub from {directory}") from error
    return late


def set_aside_above(data_dir: Path, timeline: int) -> tuple[str, ...]:
    """Rename the segments of timelines above `timeline` to *.partial; returns their old names.

    Recovery does not read *.partial, and PostgreSQL removes them when it removes old WAL. Call this
    only before the member starts as a new incarnation: the segments may have WAL that it has
    acknowledged. Raises Refused.
    """
    directory = data_dir / "pg_wal"
    found = (match for name in _names(directory) if (match := _SEGMENT.fullmatch(name)))
    above = tuple(sorted(match[0] for match in found if int(match[1], 16) > timeline))
    try:
        for name in above:
            (directory / name).replace(directory / f"{name}.partial")
        if above:
            fsync_dir(directory)
    except OSError as error:
        raise refusal(error, f"cannot set segments aside in {directory}") from error
    return above


_SECTOR, _PAGE = 512, 8192
_CHUNK = 1 << 20


def fill_holes(data_dir: Path, end: int = 0) -> tuple[str, ...]:
    """Complete the first segment file of each timeline, up to the fork, from the newest ancestor's
    file of that segment. Returns the names of the files that were completed.

    A walreceiver begins a new timeline at the start of the segment that holds the fork, in a new
    file, and recovery prefers that file to the parent's. If the walreceiver ends before it comes to
    the fork, the new file hides what the parent's holds, which may be acknowledged commits. `end`
    is where this server's log is known to end: timelines that fork before it are complete. Call
    this only while no walreceiver runs. Raises Refused.
    """
    filled: list[str] = []
    ancestors: list[HistoryEntry] = []
    size = segment_size(data_dir)
    for child, entry in forks(data_dir).items():
        ancestors.append(entry)
        new = _first_segment(data_dir, child, entry, size)
        old = _newest_parent(data_dir, ancestors, size)
        if entry.switch_lsn < end or old is None or not new.exists():
            continue
        try:
            if _fill(
                new, _first_segment(data_dir, old.timeline, entry, size), old.switch_lsn, size
            ):
                filled.append(new.name)
        except OSError as error:
            raise refusal(error, f"cannot complete {new}") from error
    return tuple(filled)


def _first_segment(data_dir: Path, timeline: int, fork: HistoryEntry, size: int) -> Path:
    """The file of `timeline` for the segment that holds `fork`."""
    return data_dir / "pg_wal" / segment_name(timeline, fork.switch_lsn // size, size)


def _newest_parent(
    data_dir: Path, ancestors: Sequence[HistoryEntry], size: int
) -> HistoryEntry | None:
    """The newest ancestor that has a file of the segment that holds the last fork, and was left in
    that segment. A timeline that this server only heard of has no file here."""
    fork = ancestors[-1]
    for entry in reversed(ancestors):
        same = entry.switch_lsn // size == fork.switch_lsn // size
        if same and _first_segment(data_dir, entry.timeline, fork, size).exists():
            return entry
    return None


def _fill(new: Path, old: Path, fork: int, size: int) -> bool:
    """Copy what `new` lacks before the fork from `old`; returns whether anything was missing."""
    changed, before = False, fork % size
    with open(new, "r+b") as to, open(old, "rb") as of:
        if not _reaches(of, fork, size):
            return False
        for start in range(0, before, _CHUNK):
            length = min(_CHUNK, before - start)
            have, whole = to.read(length), of.read(length)
            completed = have if have == whole else _completed(have, whole)
            if completed != have:
                to.seek(start)
                to.write(completed)
                changed = True
        if changed:
            to.flush()
            os.fsync(to.fileno())
    return changed


def _reaches(segment: BinaryIO, lsn: int, size: int) -> bool:
    """Whether the page with the last byte before `lsn` was written. A written page has its own
    address in its header; else there are zeros, or the address of older WAL."""
    page = (lsn - 1) // _PAGE * _PAGE
    segment.seek(page % size + 8)
    address = int.from_bytes(segment.read(8), sys.byteorder)
    segment.seek(0)
    return address == page


def _completed(have: bytes, whole: bytes) -> bytes:
    """`have`, with those sectors from `whole` that `have` lacks wholly or from some byte on.

    A new segment file begins as zeros, and after a power cut any of its sectors may be missing. A
    sector that differs from the one in `whole` before its zeros is complete, and stays.
    """
    sectors: list[bytes] = []
    for at in range(0, len(whole), _SECTOR):
        ours, theirs = have[at : at + _SECTOR], whole[at : at + _SECTOR]
        written = ours.rstrip(b"\0")
        sectors.append(theirs if theirs.startswith(written) else ours)
    return b"".join(sectors)


@dataclass(frozen=True, slots=True)
class ControlData:
    """What pg_controldata says. LSNs and sizes in bytes; 0 where PostgreSQL has none."""

    system_identifier: int
    state: str  # PostgreSQL's words: "in production", "shut down", "shut down in recovery", …
    timeline: int
    checkpoint_lsn: int
    redo_lsn: int
    min_recovery_end_lsn: int
    min_recovery_end_timeline: int
    wal_segment_size: int
    checksum_version: int
    wal_log_hints: bool
    max_connections: int
    max_worker_processes: int
    max_wal_senders: int
    max_prepared_xacts: int
    max_locks_per_xact: int
    wal_level: str
    track_commit_timestamp: str

    @property
    def shut_down(self) -> bool:
        """Whether the server was stopped cleanly, as a primary or as a standby."""
        return self.state in ("shut down", "shut down in recovery")


def tool_environment() -> dict[str, str]:
    """The environment of PostgreSQL's tools: messages in English, no secrets of this process."""
    kept = {name: os.environ[name] for name in ("PATH", "LD_LIBRARY_PATH") if name in os.environ}
    return kept | {"LC_ALL": "C"}


def controldata(bin_dir: Path, data_dir: Path, timeout: float = 10.0) -> ControlData:
    """Run pg_controldata; blocks for some milliseconds, `timeout` seconds at most.

    Raises Refused (no data directory, corrupt control file), Unavailable("postgres").
    """
    argv = [str(bin_dir / "pg_controldata"), "-D", str(data_dir)]
    env = tool_environment()
    try:
        done = subprocess.run(argv, check=False, capture_output=True, timeout=timeout, env=env)
    except OSError as error:
        raise refusal(error, f"cannot run {argv[0]}") from error
    except subprocess.TimeoutExpired as error:
        reason = f"pg_controldata did not end within {timeout:g} s"
        raise Unavailable("postgres", reason) from error
    text, complaint = done.stdout.decode("utf-8", "replace"), done.stderr.decode("utf-8", "replace")
    # pg_controldata only warns about a wrong checksum (PostgreSQL 15 does so in the output), prints
    # garbage and ends with success.
    if done.returncode != 0 or "CRC" in text + complaint:
        raise Refused(
            f"pg_controldata cannot read {data_dir}: {complaint.strip() or 'wrong CRC checksum'}; "
            "is it a data directory, and of this PostgreSQL version?"
        )
    return parse_controldata(text)


def parse_controldata(text: str) -> ControlData:
    """Parse pg_controldata's output in the C locale (PostgreSQL 14 to 18). Raises Refused."""
    lines = (line.split(":", 1) for line in text.splitlines() if ":" in line)
    fields = {label.strip(): value.strip() for label, value in lines}
    try:
        return ControlData(
            system_identifier=int(fields["Database system identifier"]),
            state=fields["Database cluster state"],
            timeline=int(fields["Latest checkpoint's TimeLineID"]),
            checkpoint_lsn=parse_lsn(fields["Latest checkpoint location"]),
            redo_lsn=parse_lsn(fields["Latest checkpoint's REDO location"]),
            min_recovery_end_lsn=parse_lsn(fields["Minimum recovery ending location"]),
            min_recovery_end_timeline=int(fields["Min recovery ending loc's timeline"]),
            wal_segment_size=int(fields["Bytes per WAL segment"]),
            checksum_version=int(fields["Data page checksum version"]),
            wal_log_hints=fields["wal_log_hints setting"] == "on",
            max_connections=int(fields["max_connections setting"]),
            max_worker_processes=int(fields["max_worker_processes setting"]),
            max_wal_senders=int(fields["max_wal_senders setting"]),
            max_prepared_xacts=int(fields["max_prepared_xacts setting"]),
            max_locks_per_xact=int(fields["max_locks_per_xact setting"]),
            wal_level=fields["wal_level setting"],
            track_commit_timestamp=fields["track_commit_timestamp setting"],
        )
    except (KeyError, ValueError) as error:
        reason = f"pg_controldata's output lacks or garbles {error}; expected PostgreSQL 14 to 18"
        raise Refused(reason) from error

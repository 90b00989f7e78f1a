"""Parses timeline history files, and tells which timeline was live at a given time. It does no I/O.

After a failover, the highest timeline leads through all earlier times. A restore abandons the WAL
after its target, so it notes in its history file when it took over. Earlier times belong to the
timelines below it.
"""

import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from datetime import datetime

from pgregent.common.utilities.wal_names import parse_lsn
from pgregent.core.errors import Refused

# Every member writes the same bytes: archives compare files, and members copy them from each other.
STUB = b"# pgregent: nobody was promoted to this timeline\n"
HISTORY_NAME = re.compile(r"([0-9A-F]{8})\.history")
_ENTRY = re.compile(r"\s*(\d+)\s+([0-9A-Fa-f]{1,8}/[0-9A-Fa-f]{1,8})(?:\s+(.*))?")
# Archives contain this line: do not reword it. PostgreSQL copies it into later history files.
_NOTE = re.compile(rb"^# pgregent: timeline (\d+) was restored, and took over at (\S+)\n", re.M)


@dataclass(frozen=True, slots=True, kw_only=True)
class HistoryEntry:
    """One line of a history file: the next timeline forked from `timeline` at `switch_lsn`."""

    timeline: int
    switch_lsn: int


def parse_history(content: bytes) -> tuple[HistoryEntry, ...]:
    """Return the ancestors in a history file, oldest first; none for a stub. Raises Refused."""
    entries: list[HistoryEntry] = []
    for line in content.decode("utf-8", "replace").splitlines():
        if not line.strip() or line.lstrip().startswith("#"):
            continue
        found = _ENTRY.fullmatch(line)
        if found is None or (entries and int(found[1]) <= entries[-1].timeline):
            raise Refused(
                f"corrupt timeline history line {line!r}; copy the file from a member",
                "bad_history",
            )
        entries.append(HistoryEntry(timeline=int(found[1]), switch_lsn=parse_lsn(found[2])))
    return tuple(entries)


def real_forks(entries: Sequence[HistoryEntry]) -> tuple[HistoryEntry, ...]:
    """Return a history without the ancestors that begin after its last fork. PostgreSQL records the
    newest timeline that a standby knew of as the parent, even if its WAL ends before that began."""
    for at, entry in enumerate(entries):
        if entry.switch_lsn >= (end := entries[-1].switch_lsn):
            return (*entries[:at], HistoryEntry(timeline=entry.timeline, switch_lsn=end))
    return ()


def is_stub(content: bytes) -> bool:
    """True if a history file names no ancestor: no server was promoted to that timeline."""
    return not parse_history(content)


def fork_point(history: bytes, timeline: int) -> int | None:
    """Return the LSN at which `history` forks from `timeline`; None if that is no ancestor."""
    return next((e.switch_lsn for e in parse_history(history) if e.timeline == timeline), None)


def history_name(timeline: int) -> str:
    """Return the name of the history file of `timeline` (>= 2)."""
    return f"{timeline:08X}.history"


def with_takeover(history: bytes, timeline: int, time: datetime) -> bytes:
    """Return `history` with the note that `timeline` took over at `time`, and no earlier one."""
    kept = _NOTE.sub(lambda note: b"" if int(note[1]) == timeline else note[0], history)
    note = f"# pgregent: timeline {timeline} was restored, and took over at {time.isoformat()}\n"
    return kept + note.encode()


def takeover_time(history: bytes, timeline: int) -> datetime | None:
    """Return when `timeline` took over; None if no restore in `history` has begun it."""
    times = (time for number, time in _NOTE.findall(history) if int(number) == timeline)
    return next((datetime.fromisoformat(time.decode()) for time in times), None)


def restored_timeline(history: bytes) -> int:
    """Return the last timeline in `history` that a restore has begun; 0 if there is none."""
    return max((int(number) for number, _ in _NOTE.findall(history)), default=0)


def live_timeline(histories: Mapping[int, bytes], at: datetime | None, first: int = 1) -> int:
    """Return the timeline whose history leads through the time `at`; None means now. `first` is a
    timeline that is known to exist."""
    notes = (note for history in histories.values() for note in _NOTE.findall(history))
    later = [int(n) for n, time in notes if at and datetime.fromisoformat(time.decode()) > at]
    below = min(later, default=1 << 32)
    real = (n for n, history in histories.items() if n < below and not is_stub(history))
    return max((first, *real))

"""Tells which timeline was live at a given time.

After a failover, the highest timeline leads through all earlier times. A restore abandons the WAL
after its target, so it notes in its history file when it took over. Earlier times belong to the
timelines below it.
"""

import re
from collections.abc import Mapping
from datetime import UTC, datetime
from pathlib import Path

from pgregent.adapters.postgres.wal.timelines import history_name, is_stub, read_history
from pgregent.utilities.atomic_files import Owner, write_file

# Archives contain this line: do not reword it. PostgreSQL copies it into later history files.
_NOTE = re.compile(rb"^# pgregent: timeline (\d+) was restored, and took over at (\S+)\n", re.M)


def note_takeover(data_dir: Path, timeline: int, epoch: float, owner: Owner | None) -> None:
    """Add the note to a history file that has not been archived yet. Raises Refused."""
    history = read_history(data_dir, timeline)
    kept = _NOTE.sub(lambda note: b"" if int(note[1]) == timeline else note[0], history)
    time = datetime.fromtimestamp(epoch, UTC).isoformat()
    note = f"# pgregent: timeline {timeline} was restored, and took over at {time}\n"
    write_file(data_dir / "pg_wal" / history_name(timeline), kept + note.encode(), owner)


def takeover_time(history: bytes, timeline: int) -> datetime | None:
    """Return when `timeline` took over; None if no restore in `history` has begun it."""
    times = (time for number, time in _NOTE.findall(history) if int(number) == timeline)
    return next((datetime.fromisoformat(time.decode()) for time in times), None)


def live_timeline(histories: Mapping[int, bytes], at: datetime | None, first: int = 1) -> int:
    """Return the timeline whose history leads through the time `at`; None means now. `first` is a
    timeline that is known to exist."""
    notes = (note for history in histories.values() for note in _NOTE.findall(history))
    later = [int(n) for n, time in notes if at and datetime.fromisoformat(time.decode()) > at]
    below = min(later, default=1 << 32)
    real = (n for n, history in histories.items() if n < below and not is_stub(history))
    return max((first, *real))

"""Notes in the history file of a restored timeline when that timeline took over."""

from datetime import UTC, datetime
from pathlib import Path

from pgregent.common.utilities.atomic_files import Owner, write_file
from pgregent.common.utilities.timeline_history import history_name, with_takeover
from pgregent.postgres.wal.timelines import read_history


def note_takeover(data_dir: Path, timeline: int, epoch: float, owner: Owner | None) -> None:
    """Add the note to a history file that has not been archived yet. Raises Refused."""
    history = read_history(data_dir, timeline)
    noted = with_takeover(history, timeline, datetime.fromtimestamp(epoch, UTC))
    write_file(data_dir / "pg_wal" / history_name(timeline), noted, owner)

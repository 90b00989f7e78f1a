"""Protects a standby's last segment while it streams WAL that its upstream has not replayed.

A walreceiver begins at the start of the segment, and overwrites the WAL there with the upstream's,
which may be damaged. The copy is in pg_wal, so it outlasts the agent, but not a rewind or a clone.
"""

import os
from pathlib import Path

from pgregent.common.utilities.atomic_files import Owner, file_errors
from pgregent.common.utilities.timeline_history import fork_point
from pgregent.common.utilities.wal_names import timeline_of, without_timeline
from pgregent.postgres.wal.segment_files import NewSegment, keep_intact_records
from pgregent.postgres.wal.segments import segment_size
from pgregent.postgres.wal.timelines import newest_segment, read_history

_SUFFIX = ".kept"


def keep(data_dir: Path, end: int, owner: Owner | None) -> None:
    """Copy the WAL in the segment in which the WAL ends at `end`. Raises Refused."""
    number, length = divmod(end, segment_size(data_dir))
    found = newest_segment(data_dir, number)
    if found is None or not length:
        return
    kept = found[1].with_suffix(_SUFFIX)
    if not kept.exists():  # Otherwise an interrupted attempt may have overwritten the segment.
        with NewSegment(kept, owner) as copy:
            copy.copy(found[1], length)
            copy.install(0, None)


def put_back(data_dir: Path) -> None:
    """Restore the kept records that are damaged now, also in a later timeline's segment up to its
    fork, and remove the copy. Call this only while no walreceiver runs. Raises Refused."""
    for kept in list((data_dir / "pg_wal").glob(f"{'?' * 24}{_SUFFIX}")):
        size = segment_size(data_dir)
        with file_errors(f"could not restore WAL from {kept}"):
            for path in kept.parent.glob(f"????????{without_timeline(kept.stem)}"):
                history = read_history(data_dir, timeline_of(path.name))
                fork = fork_point(history, timeline_of(kept.name))
                if fork or path.name == kept.stem:
                    with path.open("r+b") as segment, kept.open("rb") as old:
                        keep_intact_records(segment, old, path, size, fork)
                        os.fsync(segment.fileno())
            kept.unlink()

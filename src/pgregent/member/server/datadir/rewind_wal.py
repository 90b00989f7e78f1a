"""Preserves WAL that pg_rewind removes although recovery or the archive still needs it.

Recovery of a rewound server starts at the redo point of the last checkpoint before the fork.
pg_rewind removes the segments that its source no longer has, and spares only those from the end of
that checkpoint on. It also loses track of which segments are not archived yet.
"""

import logging
import os
import resource
from collections.abc import Mapping
from contextlib import ExitStack
from dataclasses import dataclass
from pathlib import Path
from typing import BinaryIO

from pgregent.common.utilities.atomic_files import file_errors, list_dir, remove_file, write_file
from pgregent.common.utilities.timeline_history import parse_history
from pgregent.common.utilities.wal_names import segment_number, timeline_of, without_timeline
from pgregent.postgres.instance import Directories, Instance
from pgregent.postgres.wal.control_file import backup_start
from pgregent.postgres.wal.listing import list_wal
from pgregent.postgres.wal.segment_files import NewSegment
from pgregent.postgres.wal.segments import segment_size
from pgregent.postgres.wal.timelines import read_history, segment_in_history

_STATES = ("ready", "done")

log = logging.getLogger("pgregent")


@dataclass(frozen=True, slots=True)
class HeldFile:
    """An open file from pg_wal, which stays readable after it is removed. `state` is its archive
    status: "ready", "done" or ""."""

    file: BinaryIO
    state: str

    @property
    def is_unarchived(self) -> bool:
        return self.state == "ready"


def hold_open(data_dir: Path, cleanup: ExitStack) -> Mapping[str, HeldFile]:
    """Open a stopped server's segments and other .ready files, and return them by name; `cleanup`
    closes them. If there are too many, .ready files and the newest come first. Raises Refused."""
    directory = data_dir / "pg_wal"
    states = {name: _state(directory, name) for name in list_wal(data_dir).segments}
    waiting = (path.stem for path in list_dir(directory / "archive_status", "*.ready"))
    states |= {name: "ready" for name in waiting if (directory / name).exists()}
    ranked = sorted(states, key=without_timeline, reverse=True)
    ranked.sort(key=lambda name: states[name] != "ready")
    # Other connections and files of this process need the rest.
    limit = max(resource.getrlimit(resource.RLIMIT_NOFILE)[0] // 4, 1)
    if left := sum(states[name] == "ready" for name in ranked[limit:]):
        log.warning("the rewind may remove %d WAL segments that are not archived yet", left)
    held: dict[str, HeldFile] = {}
    for name in ranked[:limit]:
        with file_errors(f"could not read {directory / name}"):
            file = cleanup.enter_context((directory / name).open("rb", buffering=0))
        held[name] = HeldFile(file, states[name])
    return held


def _state(directory: Path, name: str) -> str:
    status = directory / "archive_status"
    return next((state for state in _STATES if (status / f"{name}.{state}").exists()), "")


def put_back(instance: Instance, held: Mapping[str, HeldFile], timeline: int) -> None:
    """Restore the files that the rewind removed and this server still needs. `timeline` is the
    source's. WAL that neither server has comes from the archive after the start. Closes each file
    as early as possible, because it occupies the disk until then. Raises Refused."""
    data = instance.data_dir
    size = segment_size(instance.data_dir)
    history = read_history(data, timeline)
    first = backup_start(data)[0] // size
    # Later segments of the source's timeline may be here only as recycled files.
    last = (instance.control_data().min_recovery_end_lsn - 1) // size
    segments = {name: one for name, one in held.items() if "." not in name}
    needed: list[str] = []
    for name in sorted(segments):
        number = segment_number(name, size)
        is_inherited = name == segment_in_history(history, timeline, number, size)
        if is_inherited and (segments[name].is_unarchived or first <= number <= last):
            needed.append(name)
    lineage = {timeline, *(entry.timeline for entry in parse_history(history))}
    needed += (name for name in held.keys() - segments.keys() if timeline_of(name) in lineage)
    removed = {name for name in needed if not (data / "pg_wal" / name).exists()}
    for name in held.keys() - removed:
        held[name].file.close()
    for name in needed:
        if name in removed:
            _write(instance, name, held[name].file)
        if name in removed or held[name].is_unarchived:
            _restore_status(instance, name, held[name].state)
    _remove_diverged(instance, history, timeline)


def _remove_diverged(dirs: Directories, history: bytes, timeline: int) -> None:
    """Remove each segment of an older timeline whose successor has to come from the archive.
    Recovery would read it instead, and replay the records after the fork that the rewind has just
    undone."""
    size = segment_size(dirs.data_dir)
    there = frozenset(list_wal(dirs.data_dir).segments)
    for name in there:
        if segment_in_history(history, timeline, segment_number(name, size), size) not in there:
            remove_file(dirs.data_dir / "pg_wal" / name)
            _restore_status(dirs, name, "")


def _write(instance: Instance, name: str, file: BinaryIO) -> None:
    """Put a file back into pg_wal, and close it. Raises Refused, also if the segment was recycled
    meanwhile."""
    system_id = instance.control_data().system_identifier
    with file, NewSegment(instance.data_dir / "pg_wal" / name, instance.owner) as segment:
        segment.copy(file.fileno(), os.fstat(file.fileno()).st_size)
        segment.install(0, system_id)


def _restore_status(dirs: Directories, name: str, state: str) -> None:
    """Restore the archive status that the file had before the rewind."""
    status = dirs.data_dir / "pg_wal" / "archive_status"
    for other in _STATES:
        if other != state:
            remove_file(status / f"{name}.{other}")
    if state:
        write_file(status / f"{name}.{state}", b"", dirs.owner, durably=False)

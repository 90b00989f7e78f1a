"""Saves the WAL that a rewind, a repair or a clone removes, if no other member may have it.

With asynchronous replication that WAL can contain acknowledged commits. `pg_waldump` shows what
they changed.
"""

import filecmp
import os
import shutil
from pathlib import Path

from pgregent.common.utilities.atomic_files import file_errors, fsync_dir, set_owner
from pgregent.common.utilities.wal_names import format_lsn
from pgregent.core.errors import Refused
from pgregent.core.reasons import CANNOT_REWIND
from pgregent.member.server.storage import tablespaces
from pgregent.postgres.instance import Directories
from pgregent.postgres.wal import torn_record
from pgregent.postgres.wal.segments import segment_size
from pgregent.postgres.wal.written_end import written_end

DIR_INFIX = ".lost-wal-"
"""Part of the name of each directory with such WAL."""


class Incomplete(Refused):
    """A part of the diverged WAL is gone, so only the data directory has those commits."""

    def __init__(self, lost_from: int) -> None:
        text = f"the WAL that has diverged at {format_lsn(lost_from)} is incomplete"
        super().__init__(text, CANNOT_REWIND)


def save(dirs: Directories, lost_from: int) -> Path | None:
    """Copy the segments from the LSN `lost_from` on into a directory next to the data directory.
    Return that directory, or None if they were saved already or there is no such WAL. Raises
    Incomplete and Refused."""
    data = tablespaces.real_data_dir(dirs)
    kept = data.with_name(f"{data.name}{DIR_INFIX}{lost_from:016X}")
    with file_errors(f"could not read the WAL of {data}"):
        segments = torn_record.readable_segments(data, lost_from)
        end = written_end(data).lsn
        # An earlier loss may have begun at the same LSN.
        while kept.exists():
            if segments and all(_has_copy(kept, segment) for segment in segments.values()):
                return None
            kept = kept.with_name(f"{kept.name}+")
    if end > lost_from and (end - 1) // segment_size(data) not in segments:
        raise Incomplete(lost_from)
    if not segments:
        return None
    temporary = kept.with_name(f"{kept.name}.new")
    with file_errors(f"could not save the diverged WAL in {kept}"):
        shutil.rmtree(temporary, ignore_errors=True)
        temporary.mkdir(mode=0o700)
        for segment in segments.values():
            shutil.copy2(segment, temporary)
        for path in (temporary, *temporary.iterdir()):
            set_owner(path, dirs.owner)
        for segment in temporary.iterdir():
            with segment.open("rb") as file:
                os.fsync(file.fileno())
        fsync_dir(temporary)
        temporary.rename(kept)
        fsync_dir(kept.parent)
    return kept


def _has_copy(directory: Path, segment: Path) -> bool:
    copy = directory / segment.name
    return copy.exists() and filecmp.cmp(segment, copy, shallow=False)

"""Saves the WAL that a rewind or a repair removes, if no other member may have it.

With asynchronous replication that WAL can contain acknowledged commits. `pg_waldump` shows what
they changed.
"""

import os
import shutil
from pathlib import Path

from pgregent.adapters.postgres import tablespaces
from pgregent.adapters.postgres.server_config import ServerConfig
from pgregent.adapters.postgres.wal import torn_record
from pgregent.utilities.atomic_files import file_errors, fsync_dir, set_owner

DIR_INFIX = ".lost-wal-"
"""Part of the name of each directory with such WAL."""


def save(config: ServerConfig, lost_from: int) -> Path | None:
    """Copy the segments from the LSN `lost_from` on into a directory next to the data directory.
    Return that directory, or None if it existed already. Raises Refused."""
    data = tablespaces.real_data_dir(config)
    kept = data.with_name(f"{data.name}{DIR_INFIX}{lost_from:016X}")
    if kept.exists():
        return None
    temporary = kept.with_name(f"{kept.name}.new")
    with file_errors(f"could not save the diverged WAL in {kept}"):
        shutil.rmtree(temporary, ignore_errors=True)
        temporary.mkdir(mode=0o700)
        for segment in torn_record.readable_segments(data, lost_from).values():
            shutil.copy2(segment, temporary)
        for path in (temporary, *temporary.iterdir()):
            set_owner(path, config.owner)
        for segment in temporary.iterdir():
            with segment.open("rb") as file:
                os.fsync(file.fileno())
        fsync_dir(temporary)
        temporary.rename(kept)
        fsync_dir(kept.parent)
    return kept

"""Keeps what a rehearsal has left in a rewound server's pg_wal from reaching the archive.

All functions block, and raise OSError or Refused.
"""

import os
import re

from pgregent.common.utilities.atomic_files import remove_file
from pgregent.common.utilities.timeline_history import parse_history
from pgregent.common.utilities.wal_names import timeline_of
from pgregent.postgres.datadir import archive_status
from pgregent.postgres.instance import Directories
from pgregent.postgres.wal.timelines import read_history, remove_trailing_stubs

_OF_A_TIMELINE = re.compile(r"[0-9A-F]{8}(\.history|[0-9A-F]{16}(\..*)?)")


def remove(dirs: Directories, abandoned: range, timeline: int) -> None:
    """Remove the files of the `abandoned` timelines, unless the server's `timeline` descends from
    them. pg_rewind spares the segment with the fork, and a walreceiver may have fetched a history
    file again. With archive_mode = always, or as the primary, the server would archive them."""
    data_dir = dirs.data_dir
    ancestors = {entry.timeline for entry in parse_history(read_history(data_dir, timeline))}
    for name in filter(_OF_A_TIMELINE.fullmatch, os.listdir(data_dir / "pg_wal")):
        number = timeline_of(name)
        # The search for the newest timeline needs a history file for each lower number.
        is_needed = number in ancestors or (name.endswith(".history") and number < timeline)
        if number in abandoned and not is_needed:
            _remove(dirs, name)
    remove_trailing_stubs(data_dir)


def forget_backlog(dirs: Directories, abandoned: range, archive_mode: str) -> None:
    """Unqueue the upstream's WAL that waits only because this server was promoted or rewound."""
    for partial in (dirs.data_dir / "pg_wal").glob("*.partial"):
        # A mark would not do: an archiver that is retrying a file does not look at its mark again.
        if _OF_A_TIMELINE.fullmatch(partial.name) and timeline_of(partial.name) < abandoned.start:
            _remove(dirs, partial.name)
    if archive_mode != "always":
        for name in archive_status.ready_files(dirs):
            archive_status.mark_done(dirs, name)


def _remove(dirs: Directories, name: str) -> None:
    remove_file(dirs.data_dir / "pg_wal" / name)
    archive_status.unmark(dirs, name)

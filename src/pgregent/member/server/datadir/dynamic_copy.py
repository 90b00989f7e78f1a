"""The copy of the dynamic configuration in the data directory, which backups therefore include."""

import contextlib

from pgregent.common.utilities.atomic_files import file_mode, write_file
from pgregent.postgres.instance import Directories

COPY_FILE = "pgregent.dynamic.json"
DUE_FILE = "pgregent.dynamic.due"
"""The configuration of a restored backup, until it is stored in the DCS."""


def save(dirs: Directories, text: str) -> None:
    """Write the copy, if there is a data directory and the text has changed. Raises Refused."""
    data = dirs.data_dir
    with contextlib.suppress(OSError):
        if (data / COPY_FILE).read_bytes() == text.encode():
            return
    if (data / "PG_VERSION").exists():
        write_file(data / COPY_FILE, text, dirs.owner, mode=file_mode(data))

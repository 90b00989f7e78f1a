"""Reads a cluster's WAL segment size, and lists directories of segments."""

import os
import struct
import sys
from pathlib import Path

from pgregent.common.utilities.atomic_files import file_errors
from pgregent.common.utilities.postgresql_versions import MAJORS, SUPPORTED
from pgregent.core.errors import Refused
from pgregent.postgres.wal.layout import SEGMENT_SIZES

_FLOAT_FORMAT = struct.pack("=d", 1234567.0)
"""A constant in the control file. Its offset also depends on the platform."""
_VERSION = slice(8, 12)
_SIZE_BY_VERSION = {
    major.control: slice(major.segment_size_at, major.segment_size_at + 4)
    for major in MAJORS.values()
}


def segment_size(data_dir: Path) -> int:
    """Return the cluster's WAL segment size in bytes. Cheap, and safe while a server writes the
    control file, because this field never changes. Raises Refused."""
    path = data_dir / "global" / "pg_control"
    with file_errors(f"could not read {path}"):
        content = path.read_bytes()
    field = _SIZE_BY_VERSION.get(int.from_bytes(content[_VERSION], sys.byteorder))
    size = int.from_bytes(content.partition(_FLOAT_FORMAT)[2][field], sys.byteorder) if field else 0
    if size not in SEGMENT_SIZES:
        raise Refused(
            f"{path} has no WAL segment size: it is damaged or not of {SUPPORTED}",
            "bad_control_file",
        )
    return size


def file_names(directory: Path) -> list[str]:
    with file_errors(f"could not list {directory}"):
        return os.listdir(directory)

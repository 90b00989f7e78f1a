"""Reads a cluster's WAL segment size, and lists directories of segments."""

import os
import struct
from pathlib import Path

from pgregent.adapters.postgres.wal.layout import SEGMENT_SIZES
from pgregent.core.errors import Refused
from pgregent.utilities.atomic_files import file_errors

_FLOAT_FORMAT = struct.pack("=d", 1234567.0)
"""A constant in the control file. Its offset depends on the version; what follows it does not."""
_SIZES = struct.Struct("=12xI")
"""What follows it: blcksz, relseg_size, xlog_blcksz and xlog_seg_size."""


def segment_size(data_dir: Path) -> int:
    """Return the cluster's WAL segment size in bytes. Cheap, and safe while a server writes the
    control file, because this field never changes. Raises Refused."""
    path = data_dir / "global" / "pg_control"
    with file_errors(f"could not read {path}"):
        sizes = path.read_bytes().partition(_FLOAT_FORMAT)[2]
    size: int = _SIZES.unpack_from(sizes)[0] if len(sizes) >= _SIZES.size else 0
    if size not in SEGMENT_SIZES:
        raise Refused(
            f"{path} has no WAL segment size: it is damaged or not of PostgreSQL 14 to 18",
            "bad_control_file",
        )
    return size


def file_names(directory: Path) -> list[str]:
    with file_errors(f"could not list {directory}"):
        return os.listdir(directory)

"""Provides the WAL segment size to tests that compute with it or have no real data directory."""

import struct
from pathlib import Path

SEGMENT_SIZE = 16 << 20
"""initdb's default, which the tests' servers have."""


def fake_data_dir(place: Path, segment_size: int = SEGMENT_SIZE) -> Path:
    """Give `place` an empty pg_wal, and a minimal control file with the segment size."""
    for name in ("pg_wal", "global"):
        (place / name).mkdir(exist_ok=True)
    sizes = struct.pack("=d4I", 1234567.0, 8192, 131072, 8192, segment_size)
    (place / "global" / "pg_control").write_bytes(struct.pack("=8xI196x", 1300) + sizes)
    return place

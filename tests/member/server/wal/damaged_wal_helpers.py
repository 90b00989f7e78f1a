"""Helpers that test_damaged_wal.py shares with other tests."""

from pathlib import Path

from pgregent.common.utilities.wal_names import segment_name
from pgregent.member.server.local_server import LocalServer
from pgregent.postgres.wal.layout import record_start
from tests.rigs.postgresql.segments import SEGMENT_SIZE


def segment_with(server: LocalServer, lsn: int) -> Path:
    return server.config.data_dir / "pg_wal" / segment_name(1, lsn // SEGMENT_SIZE, SEGMENT_SIZE)


def damage_record(server: LocalServer, lsn: int) -> None:
    """Change the transaction ID in the record that follows `lsn`."""
    with segment_with(server, lsn).open("r+b") as segment:
        segment.seek(record_start(lsn, SEGMENT_SIZE) % SEGMENT_SIZE + 4)
        segment.write(b"\xff\xfe\xfd\xfc")

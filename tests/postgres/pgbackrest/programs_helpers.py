"""Helpers that test_programs.py shares with other tests."""

from datetime import UTC, datetime

from pgregent.operations.backups.decisions.route import Backup

BACKUP = Backup(
    label="monday",
    system_id=22,
    major=15,
    segment_size=1 << 24,
    timeline=1,
    start_lsn=0,
    end_lsn=0,
    time=datetime(2026, 1, 1, tzinfo=UTC),
    size=0,
)

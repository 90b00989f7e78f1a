"""Helpers that test_vanished_disks.py shares with other tests."""

from collections.abc import Generator
from contextlib import contextmanager
from pathlib import Path


@contextmanager
def unmounted(disk: Path) -> Generator[None]:
    """Leave an empty mount point in place of the disk."""
    away = disk.rename(disk.with_name("away"))
    disk.mkdir()
    yield
    away.replace(disk)

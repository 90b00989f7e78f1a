"""Tests how the agent lists the parts of a data directory that may be on other disks."""

import os
from pathlib import Path

import pytest

from pgregent.member.server.storage.contents import locations


def test_a_tablespace_in_place_and_a_plain_pg_wal_are_no_errors(tmp_path: Path) -> None:
    (tmp_path / "pg_wal").mkdir()
    (tmp_path / "pg_tblspc" / "16384").mkdir(parents=True)
    (tmp_path / "pg_tblspc" / "16385").symlink_to("/mnt/fast")
    assert locations(tmp_path) == {
        "pg_wal": str(tmp_path / "pg_wal"),
        "pg_tblspc/16385": "/mnt/fast",
    }


def test_a_link_that_cannot_be_read_does_not_count_as_dropped(tmp_path: Path) -> None:
    # Root can read every link, so the error comes from a path that is too long.
    limit = os.pathconf(tmp_path, "PC_PATH_MAX")
    data_dir = tmp_path
    while len(str(data_dir / "pg_tblspc" / ("1" * 200))) < limit:
        data_dir /= "d" * 100
    (data_dir / "pg_tblspc").mkdir(parents=True)
    directory = os.open(data_dir / "pg_tblspc", os.O_RDONLY)
    try:
        os.symlink("/mnt/fast", "1" * 200, dir_fd=directory)
    finally:
        os.close(directory)
    with pytest.raises(OSError, match="pg_tblspc"):
        locations(data_dir)

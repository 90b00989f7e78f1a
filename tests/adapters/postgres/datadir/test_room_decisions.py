"""Tests how much of a disk a clone may use."""

from pathlib import Path

import pytest

from pgregent.adapters.postgres.datadir import room

MB = 1 << 20
GB = 1 << 30


@pytest.mark.parametrize(
    ("disk", "running", "stopped"),
    [
        (6 * MB, 3 * MB, 3 * MB),
        (100 * MB, 50 * MB, 4 * MB),
        (GB, 64 * MB, 4 * MB),
        (10 * GB, 512 * MB, 4 * MB),
        (4000 * GB, GB, 4 * MB),
    ],
)
def test_the_reserve_suits_the_disk(disk: int, running: int, stopped: int) -> None:
    assert room.reserve(disk, server_runs=True) == running
    assert room.reserve(disk, server_runs=False) == stopped


@pytest.mark.parametrize(
    ("directory", "compresses"),
    [
        ("/var/lib/postgresql", True),
        ("/srv", False),
        ("/srv/the pool", True),
        ("/srv/the pool/data", True),
        ("/srv/the pool2", False),
        ("/srv/hidden/data", False),
        ("/srv/new", True),
    ],
)
def test_the_nearest_mount_says_whether_files_are_compressed(
    directory: str, compresses: bool
) -> None:
    mounts = (
        "/dev/sdb /srv ext4 rw 0 0\n"
        "/dev/sda / btrfs rw,compress=zstd 0 0\n"
        "pool /srv/the\\040pool zfs rw 0 0\n"
        "pool/a /srv/hidden zfs rw 0 0\n"
        "/dev/sdc /srv/hidden xfs rw 0 0\n"
        "/dev/sdd /srv/new bcachefs rw 0 0\n"
    )
    assert room.may_compress(Path(directory), mounts) is compresses


def test_needs_on_one_file_system_add_up(tmp_path: Path) -> None:
    (tmp_path / "wal").mkdir()
    unknown = ((tmp_path / "missing", 4), (Path("/proc"), 8))
    (space,) = room.measure([(tmp_path, 1), *unknown, (tmp_path / "wal", 2)])
    assert (space.directory, space.needed) == (tmp_path, 3)

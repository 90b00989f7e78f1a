"""Tests how much of a disk a clone may use."""

import asyncio
from pathlib import Path

import pytest

from pgregent.member.server.datadir import room
from pgregent.member.server.storage import tablespaces
from tests.member.server.storage import layout
from tests.rigs.postgresql.configs import config_with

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
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, directory: str, compresses: bool
) -> None:
    mounts = (
        "/dev/sdb /srv ext4 rw 0 0\n"
        "/dev/sda / btrfs rw,compress=zstd 0 0\n"
        "pool /srv/the\\040pool zfs rw 0 0\n"
        "pool/a /srv/hidden zfs rw 0 0\n"
        "/dev/sdc /srv/hidden xfs rw 0 0\n"
        "/dev/sdd /srv/new bcachefs rw 0 0\n"
    )
    monkeypatch.setattr(room, "MOUNTS", tmp_path / "mounts")
    room.MOUNTS.write_text(mounts)
    assert room.may_compress(Path(directory)) is compresses


def test_needs_on_one_file_system_add_up(tmp_path: Path) -> None:
    (tmp_path / "wal").mkdir()
    unknown = ((tmp_path / "missing", 4), (Path("/proc"), 8))
    (space,) = room.measure([(tmp_path, 1), *unknown, (tmp_path / "wal", 2)])
    assert (space.directory, space.needed) == (tmp_path, 3)


def test_a_damaged_list_names_no_directory_of_the_operator_for_removal(tmp_path: Path) -> None:
    config, own = layout.member(tmp_path), tmp_path / "tables/pgregent-copy-1"
    layout.write(config.state_dir / tablespaces.CLONE_DIRS_FILE, f"{own}\n{own.parent}\n")
    assert room.clone_dirs(config) == [own]


def test_the_wal_goes_to_the_last_waldir_or_else_to_the_disk_that_has_it(tmp_path: Path) -> None:
    config = layout.member(tmp_path)

    def place(*options: str) -> Path:
        return room.wal_place(config_with(config, basebackup=options)).resolve()

    assert place("--max-rate=1M") == tmp_path / "wal"
    assert place("--waldir=/first", f"--waldir={tmp_path}/tables") == tmp_path / "tables"
    assert place(f"--waldir={tmp_path}/tables/new") == tmp_path / "tables"
    (config.data_dir / "pg_wal").unlink()
    assert place() == tmp_path


async def test_the_watch_rests_between_two_looks(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    config, looks = layout.member(tmp_path), list[object]()
    monkeypatch.setattr(room, "_WATCH_EVERY_S", 3600)
    monkeypatch.setattr(room, "_full_disk", lambda *place: looks.append(place))

    async def work() -> None:
        while not looks:
            await asyncio.to_thread(int)
        for _ in range(20):
            await asyncio.to_thread(int)

    await room.watched(config, work(), config.data_dir)
    assert len(looks) == 1

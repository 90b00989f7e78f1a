"""A restore puts its directories on the member's disks, and fills none of them."""

import asyncio
import os
import shutil
from collections.abc import Callable
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace

import pytest

from pgregent.common.utilities.sizes import format_size
from pgregent.member.server.datadir import room
from pgregent.member.server.datadir.recovery import KEPT_SEGMENTS
from pgregent.member.server.server_config import ServerConfig
from pgregent.operations.backups.restore import placement, workspace
from pgregent.postgres.pgbackrest.decisions.stanzas import Tablespace
from tests.operations.backups.decisions.facts import SIZE, backup
from tests.operations.backups.restore.files import link, write
from tests.rigs.refusals import refused
from tests.rigs.waiting import LIMIT_S, eventually

MB = 1 << 20
GB = 1 << 30
RESERVE = 64 * MB


class Disks:
    """Makes directories look like small disks, because only root can mount real ones."""

    def __init__(self, root: Path) -> None:
        self.root = root
        self.spare = {root: 100 * GB}
        self.looks = 0

    def disk_of(self, path: Path) -> Path:
        return max((at for at in self.spare if path.is_relative_to(at)), default=self.root)

    def usage(self, path: Path) -> SimpleNamespace:
        os.stat(path)
        self.looks += 1
        return SimpleNamespace(total=GB, free=self.spare[self.disk_of(path)] + RESERVE)

    def assert_needs(self, check: Callable[[], None], needed: dict[Path, int]) -> None:
        """`check` passes with exactly this room, and fails if any disk has a byte less."""
        self.spare |= needed
        check()
        for disk in needed:
            self.spare[disk] -= 1
            with refused("no_space"):
                check()
            self.spare[disk] += 1


@pytest.fixture
def disks(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Disks:
    made = Disks(tmp_path)

    def stat(path: Path, *, follow_symlinks: bool = True) -> os.stat_result:
        real = os.stat(path, follow_symlinks=follow_symlinks)
        device = list(made.spare).index(made.disk_of(path))
        return os.stat_result((*real[:2], device, *real[3:]))

    monkeypatch.setattr(shutil, "disk_usage", made.usage)
    monkeypatch.setattr(Path, "stat", stat)
    monkeypatch.setattr(room, "MOUNTS", write(tmp_path, {"mounts": "a / ext4 rw 0 0"}) / "mounts")
    monkeypatch.setattr(placement, "_WATCH_EVERY_S", 0.001)
    return made


def space(location: object, size: int = 0) -> Tablespace:
    return Tablespace(oid="16384", location=str(location), size=size)


def test_a_tablespace_goes_where_the_member_has_it(config: ServerConfig, tmp_path: Path) -> None:
    link(config.data_dir / "pg_tblspc/16384", tmp_path / "own/pgregent-copy-1")
    (new,) = placement.new_tablespace_dirs(config, [space(tmp_path)]).values()
    assert (new.parent, new.exists()) == (tmp_path / "own", False)


def test_a_tablespace_that_the_member_lacks_goes_where_the_backup_had_it(
    config: ServerConfig, tmp_path: Path
) -> None:
    with refused("", tmp_path / "disk"):
        placement.location(config, space(tmp_path / "disk"))
    (tmp_path / "disk").mkdir()
    assert placement.location(config, space(tmp_path / "disk")) == tmp_path / "disk"


def test_a_tablespace_without_a_lasting_location_goes_next_to_the_data(
    config: ServerConfig, tmp_path: Path
) -> None:
    (config.data_dir / "inside").mkdir(parents=True)
    assert placement.location(config, space("")) == tmp_path
    assert placement.location(config, space(config.data_dir / "inside")) == tmp_path


@pytest.mark.parametrize(
    ("total", "reserve"), [(100 * MB, 50 * MB), (GB, 64 * MB), (10 * GB, GB // 2), (1000 * GB, GB)]
)
def test_the_running_server_keeps_a_reserve(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, total: int, reserve: int
) -> None:
    monkeypatch.setattr(shutil, "disk_usage", lambda _: SimpleNamespace(total=total, free=total))
    assert room.spare_bytes(tmp_path) == total - reserve


@pytest.mark.parametrize(
    ("prepared_transactions", "replayed", "kept"),
    [("0", 2, 2), ("0", 1000, 4 * KEPT_SEGMENTS), ("5", 1000, 1000)],
)
def test_the_backup_and_the_wal_that_recovery_keeps_must_fit(
    config: ServerConfig, disks: Disks, prepared_transactions: str, replayed: int, kept: int
) -> None:
    config = replace(config, parameters={"max_prepared_transactions": prepared_transactions})
    chosen = replace(backup(1), size=GB)
    disks.assert_needs(
        lambda: placement.check_space(config, chosen, [space("", MB)], replayed),
        {disks.root: GB + (kept + 3) * SIZE},
    )


def test_a_disk_that_reports_no_size_does_not_prevent_a_restore(
    config: ServerConfig, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(shutil, "disk_usage", lambda _: SimpleNamespace(total=0, free=0))
    placement.check_space(config, replace(backup(1), size=GB), [], 1)
    assert room.spare_bytes(config.state_dir) > GB


@pytest.mark.parametrize("into", [None, "copy"])
def test_a_backup_may_fit_on_a_disk_that_compresses(
    config: ServerConfig, disks: Disks, into: str | None
) -> None:
    place = disks.root / into if into else None
    chosen = replace(backup(1), size=200 * GB)
    with refused("no_space"):
        placement.check_space(config, chosen, [], 1, place)
    room.MOUNTS.write_text("pool / zfs rw 0 0\n")
    placement.check_space(config, chosen, [], 1, place)


def test_each_disk_needs_room_for_its_own_part(config: ServerConfig, disks: Disks) -> None:
    root = disks.root
    link(config.data_dir / "pg_wal", root / "wal/pg_wal")
    link(config.data_dir / "pg_tblspc/16384", root / "space")
    chosen = replace(backup(1), size=5 * GB)
    disks.assert_needs(
        lambda: placement.check_space(config, chosen, [space("", 2 * GB)], 1),
        {root: 3 * GB, root / "wal": 4 * SIZE, root / "space": 2 * GB},
    )


def test_a_copy_needs_all_its_room_and_a_larger_reserve_on_one_disk(
    config: ServerConfig, disks: Disks
) -> None:
    (disk := disks.root / "disk").mkdir()
    disks.spare[disks.root] = 0
    chosen = replace(backup(1), size=5 * GB)
    disks.assert_needs(
        lambda: placement.check_space(config, chosen, [space("", GB)], 1, disk / "new/copy"),
        {disk: 5 * GB + 4 * SIZE + RESERVE // 2},
    )


def test_a_clone_can_use_all_disks_that_are_there(config: ServerConfig, disks: Disks) -> None:
    root = disks.root
    link(config.data_dir / "pg_tblspc/1", root / "space")
    link(config.data_dir / "pg_tblspc/2", root / "same-disk")
    (config.data_dir / "pg_tblspc/3").symlink_to(root / "gone")
    disks.assert_needs(
        lambda: placement.check_space_for_clone(config, 3 * GB), {root: GB, root / "space": 2 * GB}
    )


def test_an_earlier_attempt_counts_as_room_on_its_own_disk(
    config: ServerConfig, disks: Disks
) -> None:
    other, gone = disks.root / "other", disks.root / "gone"
    disks.spare[other] = 0
    for place in (workspace.create(config, [other, gone]), other):
        write(place, {"file": "x" * 100})
    gone.rmdir()
    disks.assert_needs(lambda: placement.check_space_for_clone(config, GB), {disks.root: GB - 100})


def test_a_clone_has_the_written_bytes_of_tables_but_no_wal(tmp_path: Path) -> None:
    files = {"base/1/1": "x", "global/1": "xx", "base/1/sparse": "", "pg_wal/1": "x" * 100}
    data = write(tmp_path / "data", files)
    os.truncate(data / "base/1/sparse", GB)
    link(data / "pg_tblspc/1", write(tmp_path / "space", {"1": "xxxx"}))
    assert placement.clone_size(data) == 7


def test_a_size_has_a_readable_unit() -> None:
    assert [format_size(size) for size in (GB - (1 << 20), GB)] == ["1023 MB", "1.0 GB"]


@pytest.mark.parametrize("is_listed_later", [False, True])
async def test_work_is_cancelled_and_has_cleaned_up_before_a_disk_is_full(
    disks: Disks, is_listed_later: bool
) -> None:
    cleaned = asyncio.Event()

    async def work() -> None:
        try:
            await eventually("the disk is checked twice", lambda: disks.looks > 1)
            disks.spare[disks.root] = -1
            filled.set()
            await asyncio.sleep(LIMIT_S)
            pytest.fail("the work was not cancelled")
        finally:
            await asyncio.sleep(0)
            await asyncio.sleep(0)
            cleaned.set()

    filled = asyncio.Event()
    disks.spare[disks.root] = 0
    places = [disks.root / "not yet there", disks.root]
    with refused("no_space", disks.root):
        await placement.watching_space(work(), (lambda: places) if is_listed_later else places)
    assert filled.is_set() and cleaned.is_set()


async def test_a_copy_gives_up_while_a_restore_on_the_same_disk_still_has_room(
    disks: Disks,
) -> None:
    disks.spare[disks.root] = RESERVE // 2 - 1
    restored = asyncio.Event()
    restore = asyncio.create_task(placement.watching_space(restored.wait(), [disks.root]))
    await eventually("the restore has looked at the disk", lambda: disks.looks > 1)
    with refused("no_space", disks.root):
        await placement.watching_space(asyncio.sleep(LIMIT_S), [disks.root], is_copy=True)
    restored.set()
    assert await restore


async def test_watched_work_returns_its_result(disks: Disks) -> None:
    assert await placement.watching_space(asyncio.sleep(0, "done"), [disks.root]) == "done"


def test_recovery_may_create_a_tablespace_only_where_no_files_were(tmp_path: Path) -> None:
    spaces = tmp_path / "data/pg_tblspc"
    for name in ("restored", "used"):
        os.utime(write(tmp_path / name, {"PG_18/1": ""}), (0, 0))
    link(spaces / "1", tmp_path / "restored")
    with placement.only_empty_new_tablespaces(spaces.parent):
        link(spaces / "2", tmp_path / "new")
        os.utime(write(spaces / "3", {"in place": ""}), (0, 0))
    with (
        refused("tablespace_in_use", tmp_path / "used"),
        placement.only_empty_new_tablespaces(spaces.parent),
    ):
        link(spaces / "4", tmp_path / "used")

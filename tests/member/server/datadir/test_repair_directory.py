"""What a repair in place keeps, moves and removes, on a member whose disks are directories."""

import os
import shutil
from contextlib import ExitStack
from dataclasses import replace
from pathlib import Path

import pytest

from pgregent.core.errors import Refused
from pgregent.member.server.datadir.repair import directory
from pgregent.member.server.datadir.repair.command_lock import command_lock, require_no_command
from pgregent.member.server.datadir.repair.directory import RepairRecord
from pgregent.member.server.server_config import ServerConfig
from pgregent.member.server.storage import suspects
from pgregent.postgres.system import mounts
from tests.member.server.storage import layout
from tests.member.server.storage.layout import LINK, SEGMENT, TABLE, link, write
from tests.rigs.durability import all_synced
from tests.rigs.refusals import refused

pytestmark = pytest.mark.postgresql(18)


@pytest.fixture
def config(tmp_path: Path, bin_dir: Path) -> ServerConfig:
    config = replace(layout.member(tmp_path), bin_dir=bin_dir)
    write(config.data_dir / "base/1/1259")
    config.data_dir.chmod(0o700)
    layout.has_run(config)
    return config


def begin(config: ServerConfig) -> tuple[Path, RepairRecord]:
    directory.take_away(config, can_update=True)
    return directory.path(config), directory.read_record(config)


def names(folder: Path) -> set[str]:
    return {path.name for path in folder.iterdir()}


def use_own_wal(config: ServerConfig) -> None:
    """Put pg_wal into the data directory."""
    wal = config.data_dir / "pg_wal"
    disk = wal.readlink()
    wal.unlink()
    disk.rename(wal)


def use_clones_directories(config: ServerConfig, root: Path) -> None:
    """Put the tablespace and pg_wal where a clone has them."""
    for key, file, disk in ((LINK, TABLE, "tables"), ("pg_wal", SEGMENT, "wal")):
        shutil.rmtree(root / disk)
        write(root / disk / "pgregent-copy-1" / file)
        link(config.data_dir / key, root / disk / "pgregent-copy-1")


def test_the_member_has_no_data_until_the_repair_is_complete(
    config: ServerConfig, tmp_path: Path
) -> None:
    write(config.state_dir / suspects.FILE, f'["{LINK}"]')
    assert not directory.is_unfinished(config)
    with all_synced(tmp_path):
        directory.take_away(config, can_update=False)
    assert directory.is_unfinished(config) and not config.data_dir.exists()
    assert not directory.read_record(config).can_update
    with all_synced(tmp_path):
        directory.put_back(config)
    assert layout.rows_of(config.data_dir) == "first rows"
    assert not directory.is_unfinished(config)
    assert not names(config.state_dir) & {directory.RECORD_FILE, suspects.FILE}


def test_other_data_ends_a_repair_whose_files_the_next_one_keeps(
    config: ServerConfig, tmp_path: Path
) -> None:
    begin(config)
    layout.data_dir(config.data_dir, tmp_path / "other")
    assert not directory.is_unfinished(config)
    begin(config)
    [kept] = tmp_path.glob("main.kept-*")
    assert layout.rows_of(kept) == "first rows"


def test_a_mount_inside_the_data_directory_prevents_a_repair(
    config: ServerConfig, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    directory.check_disks(config)
    inner = config.data_dir / "base"
    monkeypatch.setattr(mounts, "MOUNTINFO", write(tmp_path / "mounts", f"1 1 0:1 / {inner} rw"))
    with refused("", inner):
        directory.check_disks(config)


@pytest.mark.parametrize("disk", ["tables", "wal"])
def test_a_disk_of_fstab_has_to_be_mounted(
    config: ServerConfig, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, disk: str
) -> None:
    monkeypatch.setattr(mounts, "FSTAB", write(tmp_path / "fstab", f"/dev/b {tmp_path / disk}"))
    with refused("storage_missing", tmp_path / disk):
        directory.check_disks(config)


@pytest.mark.parametrize("disk", ["tables", "wal"])
def test_a_repair_continues_on_another_disk_only_once_its_record_is_removed(
    config: ServerConfig, tmp_path: Path, disk: str
) -> None:
    _, record = begin(config)
    directory.require_disks(config, record)
    (tmp_path / disk).rename(tmp_path / "unplugged")
    with refused("storage_missing", tmp_path / disk):
        directory.require_disks(config, record)
    (tmp_path / disk).mkdir()
    with refused("storage_missing", config.state_dir / directory.RECORD_FILE):
        directory.require_disks(config, record)
    (config.state_dir / directory.RECORD_FILE).unlink()
    directory.require_disks(config, directory.read_record(config))


@pytest.mark.parametrize("is_relative", [False, True])
def test_a_lost_record_is_made_again_and_outlasts_the_links(
    config: ServerConfig, tmp_path: Path, is_relative: bool
) -> None:
    """An absolute link may lead through another link, which the operator can change."""
    link(tmp_path / "alias", tmp_path / "tables")
    link(config.data_dir / LINK, Path("../../tables") if is_relative else tmp_path / "alias")
    place, _ = begin(config)
    (config.state_dir / directory.RECORD_FILE).unlink()
    assert directory.read_record(config).can_update
    (place / LINK).unlink()
    directory.empty(config, directory.read_record(config))
    assert (place / LINK).readlink() == tmp_path / ("tables" if is_relative else "alias")
    assert not directory.read_record(config).can_update
    (config.state_dir / directory.RECORD_FILE).unlink()
    assert not directory.read_record(config).can_update


def test_only_the_members_own_files_are_kept(config: ServerConfig, tmp_path: Path) -> None:
    write(config.data_dir / "log/monday", "mine")
    write(config.data_dir / "postgresql.conf", "mine")
    place, record = begin(config)
    with all_synced(tmp_path):
        directory.move_own_files_out(config, record)
    write(place / "postgresql.conf", "from the backup")
    directory.move_own_files_out(config, record)
    [kept] = tmp_path.glob("main.before-repair-*")
    assert names(kept) == {"log", "postgresql.conf"}
    assert (kept / "postgresql.conf").read_text() == "mine"


def test_an_interrupted_move_continues_with_the_wal_that_is_not_archived(
    config: ServerConfig, tmp_path: Path
) -> None:
    moved, waiting, last, archived = (digit * 24 for digit in "2345")
    _, record = begin(config)
    kept = write(Path(record.own_files, "pg_wal", moved)).parent
    for name in (waiting, last, archived):
        write(tmp_path / "wal" / name)
    for status in (f"{moved}.ready", f"{waiting}.ready", f"{last}.ready", f"{archived}.done"):
        write(tmp_path / "wal/archive_status" / status)
    directory.move_own_files_out(config, record)
    assert names(kept) == {moved, waiting, last}


def test_an_update_finds_no_old_label_no_markers_and_a_directory_on_a_new_disk(
    config: ServerConfig, tmp_path: Path
) -> None:
    write(config.data_dir / "backup_label")
    shutil.rmtree(tmp_path / "wal")
    place, record = begin(config)
    directory.remove_own_state(config, record)
    assert not (place / "backup_label").exists() and not list(tmp_path.rglob("pgsql_tmp*"))
    assert (place / "pg_wal").is_dir() and layout.rows_of(place) == "first rows"


@pytest.mark.parametrize("has_disk", [False, True])
@pytest.mark.parametrize("left", ["the same", "nothing", "a directory", "another link"])
def test_after_an_update_pg_wal_is_empty_and_where_it_was(
    config: ServerConfig, tmp_path: Path, has_disk: bool, left: str
) -> None:
    if not has_disk:
        use_own_wal(config)
    place, record = begin(config)
    wal = place / "pg_wal"
    before = wal.resolve()
    theirs = write(tmp_path / "theirs" / SEGMENT)
    if left != "the same":
        wal.rename(tmp_path / "removed")
    if left == "a directory":
        write(wal / SEGMENT)
    if left == "another link":
        link(wal, theirs.parent)
    with all_synced(tmp_path):
        directory.remove_leftovers(config, record)
    assert wal.resolve() == before and names(wal) == {"archive_status"}
    assert theirs.exists()


def test_the_operators_files_in_pg_wal_survive_an_update(config: ServerConfig) -> None:
    use_own_wal(config)
    place, record = begin(config)
    notes = write(place / "pg_wal/notes")
    directory.remove_leftovers(config, record)
    assert notes.exists()


@pytest.mark.parametrize(("mode", "then"), [(0o755, 0o700), (0o750, 0o750)])
def test_after_an_update_no_slot_is_left_and_postgresql_accepts_the_mode(
    config: ServerConfig, mode: int, then: int
) -> None:
    place, record = begin(config)
    write(place / "pg_replslot/stale/state")
    place.chmod(mode)
    directory.remove_leftovers(config, record)
    assert not names(place / "pg_replslot") and place.stat().st_mode & 0o777 == then
    assert layout.rows_of(place) == "first rows"


@pytest.mark.parametrize("others", [(), ("PG_17_1", "notes")])
def test_a_dropped_tablespace_leaves_its_location_and_other_files(
    config: ServerConfig, tmp_path: Path, others: tuple[str, ...]
) -> None:
    for name in others:
        write(tmp_path / "tables" / name)
    place, record = begin(config)
    (place / LINK).unlink()
    directory.remove_leftovers(config, record)
    assert names(tmp_path / "tables") == set(others)


@pytest.mark.parametrize("has_disk", [False, True])
def test_emptying_leaves_the_links_and_the_operators_files(
    config: ServerConfig, tmp_path: Path, has_disk: bool
) -> None:
    if not has_disk:
        use_own_wal(config)
    write(config.data_dir / "notes")
    place, record = begin(config)
    # A failed update has made one directory, and has linked to one that is not the member's.
    link(place / "pg_tblspc/7", write(tmp_path / "cold/pgregent-copy-7/PG_18_1").parent)
    link(place / "pg_tblspc/8", write(tmp_path / "theirs/PG_18_1").parent)
    write(place / "pg_tblspc/9" / TABLE)
    directory.empty(config, record)
    assert names(place) == ({"pg_tblspc", "pg_wal"} if has_disk else {"pg_tblspc"})
    assert [path.resolve() for path in place.glob("pg_tblspc/*")] == [tmp_path / "tables"]
    assert not names(tmp_path / "tables") and not names(tmp_path / "cold")
    assert names(tmp_path / "theirs") == {"PG_18_1"}
    assert names(Path(record.own_files)) == {"notes"}
    directory.remove_emptied(config)
    assert not place.exists() and directory.RECORD_FILE not in names(config.state_dir)
    assert not has_disk or not names(tmp_path / "wal")


@pytest.mark.parametrize("found", ["data", "notes", "nothing"])
def test_the_directories_of_an_earlier_clone_go_unless_they_have_other_files(
    config: ServerConfig, tmp_path: Path, found: str
) -> None:
    use_clones_directories(config, tmp_path)
    _, record = begin(config)
    for own in list(tmp_path.glob("*/pgregent-copy-1")):
        if found == "notes":
            write(own / "notes")
        if found == "nothing":
            shutil.rmtree(own)
    directory.empty(config, record)
    directory.require_disks(config, record)
    directory.remove_emptied(config)
    for disk in (tmp_path / "tables", tmp_path / "wal"):
        left = {path.name for path in disk.rglob("*")}
        assert left == ({"pgregent-copy-1", "notes"} if found == "notes" else set())


def test_only_a_failed_commands_processes_delay_the_next_attempt(config: ServerConfig) -> None:
    """A duplicate of the descriptor stands for a child process that has inherited it."""
    with ExitStack() as children:
        with pytest.raises(Refused), command_lock(config) as lock:
            children.callback(os.close, os.dup(lock))
            raise Refused("the command has failed")
        with refused("busy"):
            require_no_command(config)
    require_no_command(config)
    with ExitStack() as children:
        with command_lock(config) as lock:
            children.callback(os.close, os.dup(lock))
        require_no_command(config)

"""Tests what an inspection makes of disks that are missing, new, or cannot be read or written."""

import os
import shutil
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from pathlib import Path

import pytest

from pgregent.core.types.observation import Storage, StorageCondition
from pgregent.member.server.server_config import ServerConfig
from pgregent.member.server.storage import inspection as inspection_module
from pgregent.member.server.storage import markers
from pgregent.member.server.storage.inspection import STATE_FILE, Inspection
from pgregent.postgres.system import mounts
from tests.member.server.storage import layout
from tests.member.server.storage.layout import LINK, TABLE, has_run, lose_markers
from tests.member.server.storage.vanished_disks_helpers import unmounted
from tests.rigs.refusals import refused

MISSING, INCOMPLETE = StorageCondition.MISSING, StorageCondition.INCOMPLETE


@pytest.fixture
def config(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> ServerConfig:
    monkeypatch.setattr(mounts, "FSTAB", tmp_path / "fstab")
    return layout.member(tmp_path)


@pytest.fixture
def tables(tmp_path: Path) -> Path:
    return tmp_path / "tables"


def condition(fault: Storage | None) -> StorageCondition | None:
    return fault and fault.condition


def at_start(config: ServerConfig) -> StorageCondition | None:
    return condition(Inspection().prepare_start(config))


def while_running(inspection: Inspection, config: ServerConfig) -> StorageCondition | None:
    return condition(inspection.run(config, running=True, marks=True))


def list_in_fstab(place: Path) -> None:
    escaped = str(place).replace(" ", r"\040")
    mounts.FSTAB.write_text(f"broken\n/dev/sdb {escaped}\n")


def files(root: Path) -> dict[Path, tuple[int, bytes]]:
    found = (path for path in root.rglob("*") if path.is_file())
    return {path: (path.stat().st_ino, path.read_bytes()) for path in found}


def is_open(directory: Path) -> bool:
    return any(os.path.realpath(fd) == str(directory) for fd in Path("/proc/self/fd").iterdir())


def own_wal(config: ServerConfig) -> None:
    (config.data_dir / "pg_wal").unlink()
    (config.data_dir / "pg_wal/archive_status").mkdir(parents=True)


@pytest.mark.parametrize("disk", ["tables", "wal"])
def test_a_disk_that_is_missing_at_first_sight_is_awaited(config: ServerConfig, disk: str) -> None:
    """The log is searched once the disk is back, so the first sight has not ended."""
    with unmounted(config.data_dir.with_name(disk)):
        assert at_start(config) is MISSING
        assert condition(Inspection().run(config, running=False, marks=True)) is MISSING
        assert not (config.state_dir / STATE_FILE).exists()
    assert at_start(config) is None


def test_a_disk_that_a_running_server_lacks_at_first_sight_leaves_a_doubt(
    config: ServerConfig, tables: Path
) -> None:
    (config.data_dir / "standby.signal").touch()
    with unmounted(tables):
        assert condition(Inspection().run(config, running=True, marks=False)) is MISSING
    assert at_start(config) is INCOMPLETE
    assert not any(tables.glob("pgsql_tmp*")), "files in doubt may be in a mount point"


def test_an_empty_directory_of_a_clone_is_in_place(config: ServerConfig, tables: Path) -> None:
    layout.link(config.data_dir / LINK, tables / "pgregent-copy-1")
    assert at_start(config) is MISSING
    (tables / "pgregent-copy-1").mkdir()
    assert Inspection().run(config, running=False, marks=False) is None


@pytest.mark.parametrize("left", ["5/t3_6", "pgsql_tmp/1", "5/PG_VERSION"])
def test_a_tablespace_without_tables_may_be_wiped(
    config: ServerConfig, tables: Path, left: str
) -> None:
    has_run(config)
    (tables / TABLE).unlink()
    layout.write(tables / "PG_18_1" / left)
    inspection = has_run(config)
    shutil.rmtree(tables)
    assert while_running(inspection, config) is None
    assert Inspection().run(config, running=False, marks=False) is None
    list_in_fstab(tables)
    assert while_running(inspection, config) is None
    assert at_start(config) is MISSING, "its first table would be written to the mount point"


def test_only_the_own_disk_may_have_been_emptied(config: ServerConfig, tables: Path) -> None:
    """Without a marker, an empty directory is no proof of DROP DATABASE."""
    has_run(config)
    known = markers.read_list(config)
    shutil.rmtree(tables / "PG_18_1/5")
    assert Inspection().run(config, running=False, marks=False) is None
    markers.write_list(config, {**known, LINK: replace(known[LINK], marker="")})
    assert at_start(config) is MISSING
    (tables / "PG_18_1/5").mkdir()
    assert at_start(config) is None


def test_a_first_table_that_vanishes_with_its_disk_is_missed(
    config: ServerConfig, tables: Path
) -> None:
    (tables / TABLE).unlink()
    inspection = has_run(config)
    layout.write(tables / TABLE)
    with unmounted(tables):
        assert while_running(inspection, config) is MISSING
        assert at_start(config) is MISSING


def test_another_versions_directory_is_not_the_tablespace(
    config: ServerConfig, tables: Path
) -> None:
    (tables / "PG_18_1").rename(tables / "PG_17_1")
    assert at_start(config) is MISSING


def test_a_base_backup_needs_neither_markers_nor_wal(config: ServerConfig, tmp_path: Path) -> None:
    has_run(config)
    lose_markers(tmp_path / "tables")
    (tmp_path / "wal" / layout.SEGMENT).unlink()
    (config.data_dir / "backup_label").touch()
    assert at_start(config) is None


def test_only_other_disks_are_marked(config: ServerConfig, tmp_path: Path) -> None:
    (tmp_path / "wal/archive_status").mkdir()
    (config.data_dir / LINK).rename(config.data_dir / "pg_tblspc/not-a-tablespace")
    assert has_run(config).has_other_disks and list(markers.read_list(config)) == ["pg_wal"]
    (config.data_dir / markers.LIST_FILE).unlink()
    own_wal(config)
    assert not has_run(config).has_other_disks and not markers.read_list(config)
    (config.data_dir / "pg_wal/archive_status").rmdir()
    assert at_start(config) is MISSING, "pg_wal is an empty mount point"


def test_a_marker_that_is_deleted_under_a_running_server_returns(
    config: ServerConfig, tables: Path
) -> None:
    inspection = has_run(config)
    before = set(tables.iterdir())
    lose_markers(tables)
    assert while_running(inspection, config) is None
    assert set(tables.iterdir()) == before and at_start(config) is None


def test_a_tablespaces_directory_may_be_created_again(config: ServerConfig, tables: Path) -> None:
    """Replay does that. The new directory is watched like the old one."""
    inspection = has_run(config)
    shutil.rmtree(tables / "PG_18_1")
    layout.write(tables / TABLE)
    assert while_running(inspection, config) is None
    shutil.copytree(tables.rename(tables.with_name("original")), tables)
    assert while_running(inspection, config) is MISSING


def test_a_disk_that_is_exchanged_during_the_start_is_noticed(
    config: ServerConfig, tables: Path
) -> None:
    inspection = Inspection()
    inspection.prepare_start(config)
    shutil.copytree(tables.rename(tables.with_name("original")), tables)
    assert while_running(inspection, config) is MISSING


def test_the_disks_of_a_server_that_does_not_run_can_be_unmounted(
    config: ServerConfig, tables: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    inspection, directory = Inspection(), tables / "PG_18_1"
    inspection.prepare_start(config)
    assert is_open(directory)
    inspection.run(config, running=True, marks=True)
    inspection.run(config, running=False, marks=False)
    assert not is_open(directory)
    inspection.prepare_start(config)
    monkeypatch.setattr(inspection_module, "START_WITHIN", 0.0)
    inspection.run(config, running=False, marks=False)
    assert not is_open(directory)
    inspection.run(config, running=True, marks=True)
    (config.data_dir / LINK).unlink()
    inspection.run(config, running=True, marks=True)
    assert not is_open(directory)


def test_nothing_is_written_without_a_reason(config: ServerConfig, tmp_path: Path) -> None:
    own_wal(config)
    before = files(tmp_path)
    Inspection().run(config, running=False, marks=False)
    assert files(tmp_path) == before
    inspection = has_run(config)
    before = files(tmp_path)
    inspection.run(config, running=True, marks=True)
    Inspection().run(config, running=True, marks=False)
    assert files(tmp_path) == before
    with unmounted(tmp_path / "tables"):
        assert at_start(config) is MISSING
    assert files(tmp_path) == before


@pytest.mark.parametrize("event", ["checkpoint", "start"])
def test_a_snapshot_from_before_a_checkpoint_or_start_is_refused(
    config: ServerConfig, tables: Path, event: str
) -> None:
    inspection = has_run(config)
    snapshot = shutil.copytree(tables, tables.with_name("snapshot"))
    if event == "start":
        inspection.prepare_start(config)
    else:
        layout.shift_times(config.data_dir / "global", 60)
        inspection.run(config, running=True, marks=True)
    layout.link(config.data_dir / LINK, snapshot)
    assert at_start(config) is MISSING


@pytest.mark.parametrize(("starts", "expected"), [(1, None), (2, MISSING)])
def test_only_a_crash_explains_a_marker_that_is_ahead_of_the_list(
    config: ServerConfig, starts: int, expected: StorageCondition | None
) -> None:
    has_run(config)
    older = markers.read_list(config)
    for _ in range(starts):
        has_run(config)
    markers.write_list(config, older)
    assert at_start(config) is expected


def test_no_marker_stays_if_the_list_cannot_be_written(
    config: ServerConfig, tables: Path, caplog: pytest.LogCaptureFixture
) -> None:
    """Each inspection would add another."""
    (obstacle := (config.data_dir / markers.LIST_FILE).with_suffix(".new")).mkdir()
    inspection = has_run(config)
    assert not any(tables.glob("pgsql_tmp*")) and str(config.data_dir) in caplog.text
    obstacle.rmdir()
    layout.write(obstacle, "left by a crash")
    inspection.run(config, running=True, marks=True)
    assert markers.read_list(config)[LINK].marker


def test_a_damaged_list_removes_no_other_file(config: ServerConfig, tables: Path) -> None:
    for name in ("notes", f"pgsql_tmp.pgregent-1/../{TABLE}"):
        kept = layout.write(tables / name)
        markers.remove(markers.KnownPart(location=str(tables), has_data=True, marker=name))
        assert kept.exists()


def test_a_disk_that_cannot_be_read_prevents_a_start_but_stops_no_server(
    config: ServerConfig, tables: Path
) -> None:
    inspection = has_run(config)
    intact = tables.rename(tables.with_name("intact"))
    tables.symlink_to(tables)
    assert while_running(inspection, config) is None and str(tables) in inspection.read_error
    assert at_start(config) is MISSING
    tables.unlink()
    intact.rename(tables)
    assert while_running(inspection, config) is None and not inspection.read_error


def test_a_member_without_data_waits_only_for_a_known_disk(
    config: ServerConfig, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    mounted = layout.write(tmp_path / "mountinfo", f"1 1 0:1 / {tmp_path} rw\n")
    monkeypatch.setattr(mounts, "MOUNTINFO", mounted)
    inspection = has_run(config)
    mounted.write_text(f"1 1 0:1 / {config.data_dir} rw\n1 1 0:1 / {tmp_path} rw\n")
    inspection.prepare_start(config)
    shutil.rmtree(config.data_dir)
    assert inspection.run(config, running=False, marks=False) is None
    assert not inspection.has_other_disks
    mounted.write_text(f"1 1 0:1 / {tmp_path} rw\n")
    assert at_start(config) is MISSING
    (config.state_dir / STATE_FILE).unlink()
    mounts.FSTAB.write_text(f"#/dev/sdb {config.data_dir} ext4\n/dev/sda / ext4\n")
    assert at_start(config) is None
    list_in_fstab(tmp_path / "a disk")
    assert at_start(replace(config, data_dir=tmp_path / "a disk/main")) is MISSING


def test_no_clone_is_written_to_the_mount_point_that_a_standby_has_filled(
    config: ServerConfig, tables: Path
) -> None:
    (config.data_dir / "standby.signal").touch()
    with unmounted(tables):
        Inspection().run(config, running=True, marks=True)
    assert at_start(config) is INCOMPLETE
    list_in_fstab(tables)
    assert at_start(config) is MISSING


@pytest.mark.parametrize("is_primary", [False, True])
def test_an_accepted_loss_leaves_a_doubt_except_on_the_primary(
    config: ServerConfig, tables: Path, is_primary: bool
) -> None:
    has_run(config)
    wal = markers.read_list(config)["pg_wal"].marker
    lose_markers(tables)
    Inspection().accept_loss(config, is_primary=is_primary)
    assert at_start(config) is (None if is_primary else StorageCondition.DOUBTFUL)
    assert markers.read_list(config)["pg_wal"].marker == wal


def test_the_loss_of_pg_wal_cannot_be_accepted(config: ServerConfig, tmp_path: Path) -> None:
    with unmounted(tmp_path / "wal"), refused("no_data"):
        Inspection().accept_loss(config, is_primary=False)


def test_a_refused_start_leaves_the_other_disks_alone(config: ServerConfig, tmp_path: Path) -> None:
    has_run(config)
    shutil.rmtree(tmp_path / "tables")
    before, inspection = files(tmp_path), Inspection()
    assert condition(inspection.prepare_start(config)) is MISSING
    assert files(tmp_path) == before and not is_open(tmp_path / "wal")
    assert not inspection.read_only


@pytest.mark.parametrize("is_new_agent", [False, True])
def test_another_disk_under_a_running_server_never_becomes_its_own(
    config: ServerConfig, tables: Path, is_new_agent: bool
) -> None:
    inspection = has_run(config)
    tables.rename(tables.with_name("own"))
    layout.write(tables / TABLE, "of another member")
    inspection = Inspection() if is_new_agent else inspection
    assert [while_running(inspection, config) for _ in range(3)] == [MISSING] * 3
    assert not any(tables.glob("pgsql_tmp*"))


def test_a_tablespace_that_is_dropped_during_the_inspection_is_not_missed(
    config: ServerConfig, tables: Path
) -> None:
    inspection = has_run(config)
    marker = tables / markers.read_list(config)[LINK].marker
    marker.unlink()
    os.mkfifo(marker)
    with ThreadPoolExecutor() as threads:
        found = threads.submit(while_running, inspection, config)
        with marker.open("w"):  # This waits until the inspection reads the marker.
            (config.data_dir / LINK).unlink()
        assert found.result() is None


def test_a_marked_disk_may_have_a_copy_of_itself(config: ServerConfig, tables: Path) -> None:
    has_run(config)
    shutil.copytree(tables, tables.with_name("copy")).rename(tables / "pgregent-copy-1")
    assert at_start(config) is None


def test_a_disk_that_was_away_is_remembered_if_the_list_cannot_be_written(
    config: ServerConfig, tables: Path
) -> None:
    (config.data_dir / "standby.signal").touch()
    inspection = has_run(config)
    (obstacle := (config.data_dir / markers.LIST_FILE).with_suffix(".new")).mkdir()
    with unmounted(tables):
        inspection.run(config, running=True, marks=True)
    obstacle.rmdir()
    assert condition(inspection.run(config, running=False, marks=False)) is INCOMPLETE
    assert at_start(config) is INCOMPLETE


def test_accepting_the_loss_lets_a_server_start_that_ran_without_its_disk(
    config: ServerConfig, tables: Path
) -> None:
    (config.data_dir / "standby.signal").touch()
    inspection = has_run(config)
    with unmounted(tables):
        inspection.run(config, running=True, marks=True)
    inspection.accept_loss(config, is_primary=False)
    assert condition(inspection.prepare_start(config)) is StorageCondition.DOUBTFUL

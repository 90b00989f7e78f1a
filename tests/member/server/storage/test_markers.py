"""Tests that a moved disk needs its marker, and what the operator can do if that is lost."""

import shutil
from collections.abc import Callable
from pathlib import Path

import pytest

from pgregent.core.storage.trust import trust_refusal
from pgregent.core.types.observation import PgState, Postgres, Problem, StorageCondition
from pgregent.core.types.problem_kinds import STORAGE_MISSING, WORK_FAILING
from pgregent.member.server.server_config import ServerConfig
from pgregent.member.server.storage import markers
from pgregent.member.server.storage.inspection import Inspection
from pgregent.postgres.system import mounts
from tests.member.server.storage import layout
from tests.member.server.storage.layout import LINK, has_run, lose_markers, move
from tests.rigs.refusals import refused

each_part = pytest.mark.parametrize("key", [LINK, "pg_wal"])


@pytest.fixture
def config(tmp_path: Path) -> ServerConfig:
    config = layout.member(tmp_path)
    has_run(config)
    return config


def why_no_start(config: ServerConfig) -> str:
    fault = Inspection().prepare_start(config)
    return fault.text if fault and not fault.allows_start else ""


@each_part
def test_a_part_moves_with_its_marker_and_the_old_disk_expires(
    config: ServerConfig, key: str
) -> None:
    old = (config.data_dir / key).readlink()
    move(config, key)
    assert not why_no_start(config)
    layout.link(config.data_dir / key, old)
    assert str(old) in why_no_start(config)


@each_part
def test_a_moved_part_without_its_marker_waits_until_it_is_trusted(
    config: ServerConfig, key: str
) -> None:
    old = (config.data_dir / key).readlink()
    lose_markers(move(config, key))
    assert f"{markers.read_list(config)[key].marker}," in why_no_start(config)
    Inspection().trust(config, running=False)
    assert not why_no_start(config)
    layout.link(config.data_dir / key, old)
    assert why_no_start(config)


def test_the_lost_counter_of_pg_wal_is_named(config: ServerConfig, tmp_path: Path) -> None:
    (counter,) = tmp_path.glob("wal/*_wal")
    counter.unlink()
    assert counter.name in why_no_start(config)


@pytest.mark.parametrize("has_marker", [False, True])
def test_pg_wal_needs_its_marker_in_the_data_directory_too(
    config: ServerConfig, tmp_path: Path, has_marker: bool
) -> None:
    (own := config.data_dir / "pg_wal").unlink()
    (shutil.copytree(tmp_path / "wal", own) / "archive_status").mkdir()
    if not has_marker:
        lose_markers(own)
    assert bool(why_no_start(config)) is not has_marker


@each_part
def test_a_link_that_is_changed_under_a_running_server_is_noticed(
    config: ServerConfig, key: str
) -> None:
    """The server goes on writing to the files that it has open."""
    inspection = has_run(config)
    lose_markers(move(config, key))
    assert inspection.run(config, running=True, marks=True) is not None
    with refused("wrong_disk"):
        Inspection().trust(config, running=False)


@each_part
def test_a_file_explains_the_marker(config: ServerConfig, key: str) -> None:
    """Also the marker of an earlier release."""
    (note,) = (config.data_dir / key).glob("*README")
    note.unlink()
    has_run(config)
    assert markers.read_list(config)[key].marker in note.read_text()


def test_a_dropped_tablespace_leaves_no_files(config: ServerConfig, tmp_path: Path) -> None:
    (config.data_dir / LINK).unlink()
    has_run(config)
    assert not any(tmp_path.glob("tables/pgsql_tmp*"))


def test_a_link_to_the_location_of_a_clone_is_refused(config: ServerConfig, tmp_path: Path) -> None:
    layout.reclone(config, "new")
    has_run(config)
    layout.write(tmp_path / "tables" / layout.TABLE, "left by an earlier release")
    layout.link(config.data_dir / LINK, tmp_path / "tables")
    assert "tables/pgregent-copy-new" in why_no_start(config)
    with refused("wrong_disk", "tables/pgregent-copy-new"):
        Inspection().trust(config, running=False)


def empty(copy: Path) -> None:
    for file in [path for path in copy.rglob("*") if path.is_file()]:
        file.unlink()


def age(copy: Path) -> None:
    lose_markers(copy)
    layout.shift_times(copy, -60)


def mark_for_another_member(copy: Path) -> None:
    lose_markers(copy)
    layout.write(copy / "pgsql_tmp.pgregent-0123456789abcdef")


def outdate(copy: Path) -> None:
    for counter in copy.glob("*_wal"):
        counter.unlink()
    (marker,) = copy.glob("pgsql_tmp*[0-9a-f]")
    marker.write_text("0" * 20 + "\n")


@each_part
@pytest.mark.parametrize("spoil", [empty, age, mark_for_another_member, outdate, shutil.rmtree])
def test_an_evidently_wrong_directory_is_not_trusted(
    config: ServerConfig, key: str, spoil: Callable[[Path], None]
) -> None:
    spoil(copy := move(config, key))
    with refused("wrong_disk", copy):
        Inspection().trust(config, running=False)
    assert str(copy) in why_no_start(config)


def test_one_wrong_disk_keeps_all_from_being_trusted(config: ServerConfig, tmp_path: Path) -> None:
    lose_markers(tmp_path / "wal")
    age(tmp_path / "tables")
    with refused("wrong_disk"):
        Inspection().trust(config, running=False)
    assert not any(tmp_path.glob("*/pgsql_tmp*"))


def test_a_copy_from_before_the_last_checkpoint_is_not_trusted(
    config: ServerConfig, tmp_path: Path
) -> None:
    inspection = has_run(config)
    lose_markers(snapshot := shutil.copytree(tmp_path / "tables", tmp_path / "snapshot"))
    layout.shift_times(tmp_path / "tables", 60)
    layout.shift_times(config.data_dir / "global", 60)
    inspection.run(config, running=True, marks=True)
    layout.link(config.data_dir / LINK, snapshot)
    with refused("wrong_disk"):
        Inspection().trust(config, running=False)


def test_a_dropped_table_does_not_make_the_right_disk_look_old(
    config: ServerConfig, tmp_path: Path
) -> None:
    layout.shift_times(tmp_path / "tables", -60)
    newest = layout.write(tmp_path / "tables/PG_18_1/5/7")
    has_run(config)
    newest.unlink()
    lose_markers(tmp_path / "tables")
    Inspection().trust(config, running=False)
    assert not why_no_start(config)


def test_files_in_a_mount_point_are_not_trusted(
    config: ServerConfig, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    fstab = layout.write(tmp_path / "fstab", f"/dev/sdb {tmp_path}/tables ext4\n")
    monkeypatch.setattr(mounts, "FSTAB", fstab)
    lose_markers(tmp_path / "tables")
    with refused("wrong_disk"):
        Inspection().trust(config, running=False)


def test_a_standby_that_ran_without_its_disk_is_not_trusted(
    config: ServerConfig, tmp_path: Path
) -> None:
    (config.data_dir / "standby.signal").touch()
    inspection = has_run(config)
    disk = (tmp_path / "tables").rename(tmp_path / "away")
    (tmp_path / "tables").mkdir()
    inspection.run(config, running=True, marks=True)
    disk.replace(tmp_path / "tables")
    with refused("wrong_disk"):
        Inspection().trust(config, running=False)
    fault = Inspection().prepare_start(config)
    assert fault and fault.condition is StorageCondition.INCOMPLETE


@pytest.mark.parametrize(
    ("kind", "confirmed", "agrees"),
    [
        (STORAGE_MISSING, ("this disk",), True),
        (STORAGE_MISSING, ("another disk",), False),
        (WORK_FAILING, ("this disk",), False),
        (WORK_FAILING, (), False),
    ],
)
def test_trust_applies_only_to_what_the_operator_was_shown(
    kind: str, confirmed: tuple[str, ...], agrees: bool
) -> None:
    postgres = Postgres(PgState.STOPPED, problems=(Problem(kind=kind, text="this disk"),))
    assert bool(trust_refusal(postgres, confirmed)) is not agrees


def test_a_tablespace_without_tables_may_leave_the_directory_of_its_clone(
    config: ServerConfig, tmp_path: Path
) -> None:
    layout.reclone(config, "new")
    (config.data_dir / LINK / layout.TABLE).unlink()
    has_run(config)
    (tmp_path / "tables/PG_18_1").mkdir()
    layout.link(config.data_dir / LINK, tmp_path / "tables")
    assert not why_no_start(config)

"""Tests what a member may do after a disk has vanished. Directories stand in for the disks."""

import os
import shutil
from collections.abc import Iterator
from pathlib import Path
from types import SimpleNamespace
from typing import cast

import pytest

from pgregent.core.types.observation import StorageCondition
from pgregent.member.server.monitor.observer import Observer
from pgregent.member.server.server_config import ServerConfig
from pgregent.member.server.storage import monitor as monitor_module
from pgregent.member.server.storage.inspection import Inspection
from pgregent.member.server.storage.monitor import StorageMonitor
from tests.member.server.storage.vanished_disks_helpers import unmounted
from tests.rigs.refusals import refused
from tests.rigs.waiting import LIMIT_S


@pytest.fixture
def config(tmp_path: Path) -> ServerConfig:
    """A data directory that has its WAL on the disk `wal`, and a table on the disk `tables`."""
    files = ("data/PG_VERSION", "data/global/pg_control", f"wal/{'1' * 24}", "tables/PG_18_1/5/6")
    for name in files:
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).touch()
    data_dir = tmp_path / "data"
    (data_dir / "pg_wal").symlink_to(tmp_path / "wal")
    (data_dir / "pg_tblspc").mkdir()
    (data_dir / "pg_tblspc/16384").symlink_to(tmp_path / "tables")
    made = SimpleNamespace(
        data_dir=data_dir, state_dir=tmp_path, log_file=tmp_path / "log", owner=None, major=18
    )
    return cast(ServerConfig, made)


@pytest.fixture
def monitor(config: ServerConfig, monkeypatch: pytest.MonkeyPatch) -> Iterator[StorageMonitor]:
    """The monitor of a server that has run with all its disks."""
    assert Inspection().run(config, running=True, marks=True) is None
    monkeypatch.setattr(monitor_module, "BRIEFLY", LIMIT_S)
    made = StorageMonitor(
        cast(Observer, SimpleNamespace(config=config, postmaster=None)), lambda: None
    )
    yield made
    made.close()


@pytest.mark.parametrize("is_standby", [False, True], ids=["primary", "standby"])
def test_only_a_standby_may_lack_changes_after_its_tablespace_was_away(
    config: ServerConfig, tmp_path: Path, is_standby: bool
) -> None:
    """Replay creates the files that it misses, whereas a primary's queries fail."""
    if is_standby:
        (config.data_dir / "standby.signal").touch()
    inspection = Inspection()
    assert inspection.run(config, running=True, marks=True) is None
    with unmounted(tmp_path / "tables"):
        fault = inspection.run(config, running=True, marks=True)
        assert fault is not None and fault.condition is StorageCondition.MISSING
    fault = Inspection().prepare_start(config)
    expected = StorageCondition.INCOMPLETE if is_standby else None
    assert (fault and fault.condition) is expected, "the roles are confused"


async def test_a_standby_does_not_vote_without_its_tablespace(
    monitor: StorageMonitor, tmp_path: Path
) -> None:
    await monitor.require_for_vote()
    with unmounted(tmp_path / "tables"), refused("storage_missing", tmp_path / "tables"):
        await monitor.require_for_vote()


async def test_a_stopped_server_needs_only_its_wal_to_vote(
    monitor: StorageMonitor, tmp_path: Path
) -> None:
    with unmounted(tmp_path / "tables"):
        await monitor.require_for_vote(only_wal=True)
    with unmounted(tmp_path / "wal"), refused("storage_missing", tmp_path / "wal"):
        await monitor.require_for_vote(only_wal=True)


def test_a_tablespace_whose_directory_was_replaced_by_an_empty_one_is_missing(
    config: ServerConfig, tmp_path: Path
) -> None:
    inspection = Inspection()
    for _ in range(2):
        assert inspection.run(config, running=True, marks=True) is None
    shutil.rmtree(tmp_path / "tables")
    (tmp_path / "tables/PG_18_1").mkdir(parents=True)
    fault = inspection.run(config, running=True, marks=True)
    assert fault is not None and fault.condition is StorageCondition.MISSING


def test_a_copy_from_before_a_checkpoint_is_refused_although_a_vote_saw_that_first(
    config: ServerConfig, tmp_path: Path
) -> None:
    inspection = Inspection()
    inspection.run(config, running=True, marks=True)
    copy = shutil.copytree(tmp_path / "tables", tmp_path / "copy")
    os.utime(config.data_dir / "global/pg_control", (1, 1))
    for marks in (False, True):
        assert inspection.run(config, running=True, marks=marks) is None
    shutil.rmtree(tmp_path / "tables")
    copy.rename(tmp_path / "tables")
    fault = Inspection().prepare_start(config)
    assert fault is not None and not fault.allows_start

"""Tests how the agent inspects a running server's disks. Directories stand in for those disks."""

import os
import shutil
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace
from typing import cast

import pytest

from pgregent.core.errors import Refused
from pgregent.core.storage.parts import Marker
from pgregent.core.types.observation import PgState, Postgres, StorageCondition
from pgregent.core.types.problem_kinds import WORK_FAILING
from pgregent.core.types.register import Position
from pgregent.member.server.monitor.observer import Observer
from pgregent.member.server.server_config import ServerConfig
from pgregent.member.server.storage import markers
from pgregent.member.server.storage import monitor as monitor_module
from pgregent.member.server.storage.inspection import Inspection
from pgregent.member.server.storage.monitor import StorageMonitor
from tests.rigs.waiting import LIMIT_S, eventually


@pytest.fixture
def wal(tmp_path: Path) -> Path:
    directory = tmp_path / "wal"
    directory.mkdir()
    (directory / ("1" * 24)).touch()
    return directory


@pytest.fixture
def config(tmp_path: Path, wal: Path) -> ServerConfig:
    """A data directory whose pg_wal is a link to a marked disk."""
    data_dir = tmp_path / "data"
    (data_dir / "global").mkdir(parents=True)
    (data_dir / "global/pg_control").touch()
    (data_dir / "PG_VERSION").touch()
    (data_dir / "pg_wal").symlink_to(wal)
    config = cast(ServerConfig, SimpleNamespace(data_dir=data_dir, state_dir=tmp_path, owner=None))
    assert Inspection().run(config, running=True, marks=True) is None
    return config


@pytest.fixture
def monitor(config: ServerConfig, monkeypatch: pytest.MonkeyPatch) -> Iterator[StorageMonitor]:
    monkeypatch.setattr(monitor_module, "CHECK_EVERY", 0.01)
    monkeypatch.setattr(monitor_module, "HANGS_AFTER", 0.02)
    monkeypatch.setattr(monitor_module, "BRIEFLY", LIMIT_S)
    monitor = StorageMonitor(
        cast(Observer, SimpleNamespace(config=config, postmaster=1)), lambda: None
    )
    yield monitor
    monitor.close()


async def wait_warning(monitor: StorageMonitor, text: str | None) -> None:
    """Wait for a warning with this text, or until there is none. The server must stay usable."""

    async def is_as_expected() -> bool:
        seen = await monitor.with_finding(Postgres(PgState.PRIMARY))
        assert seen.fault is None
        warnings = [problem.text for problem in seen.problems if problem.kind == WORK_FAILING]
        return any(text in warning for warning in warnings) if text else not warnings

    await eventually(f"the warning is {text}", is_as_expected)


@pytest.mark.parametrize("pattern", ["data/global/pg_control", "wal/pgsql_tmp*[0-9a-f]"])
async def test_an_inspection_that_keeps_failing_is_reported(
    monitor: StorageMonitor, tmp_path: Path, pattern: str
) -> None:
    (file,) = tmp_path.glob(pattern)
    intact = file.rename(tmp_path / "intact")
    file.symlink_to(file)  # Not even root can read this.
    await wait_warning(monitor, "symbolic links")
    intact.replace(file)
    await wait_warning(monitor, None)


async def test_an_inspection_that_hangs_is_reported(
    monitor: StorageMonitor, config: ServerConfig, tmp_path: Path
) -> None:
    file = config.data_dir / markers.LIST_FILE
    intact = file.rename(tmp_path / "intact")
    os.mkfifo(file)
    with file.open("r+b", buffering=0) as pipe:
        await wait_warning(monitor, "does not respond")
        pipe.write(intact.read_bytes())
        intact.replace(file)
    await wait_warning(monitor, None)


async def test_a_new_agent_inspects_the_disks_before_its_first_vote(
    monitor: StorageMonitor, config: ServerConfig
) -> None:
    known = markers.read_list(config)["pg_wal"]
    markers.write_list(config, {"pg_wal": replace(known, doubt=StorageCondition.INCOMPLETE.value)})
    with pytest.raises(Refused, match="has run without pg_wal"):
        await monitor.require_for_vote()


def test_a_fresh_copy_under_a_running_server_is_noticed(config: ServerConfig, wal: Path) -> None:
    inspection = Inspection()
    assert inspection.run(config, running=True, marks=True) is None
    original = wal.rename(wal.with_name("original"))
    shutil.copytree(original, wal)
    assert inspection.run(config, running=True, marks=True) is not None
    assert Inspection().prepare_start(config) is not None
    inspection.accept_loss(config, is_primary=True)
    assert inspection.run(config, running=True, marks=True) is None


@pytest.mark.parametrize("position", [None, Position(1, 100)])
async def test_a_copy_of_pg_wal_is_refused_although_no_new_wal_was_observed(
    monitor: StorageMonitor, config: ServerConfig, wal: Path, position: Position | None
) -> None:
    """A server that is out of connections commits, while its agent sees an old position or none."""
    await monitor.with_finding(Postgres(PgState.PRIMARY, position=position))
    await monitor.require_for_vote()  # This waits for the first inspection.
    snapshot = shutil.copytree(wal, wal.with_name("snapshot"))
    copied = markers.read_list(config)["pg_wal"].wal_counter

    async def has_advanced() -> bool:
        return markers.read_list(config)["pg_wal"].wal_counter > copied + 1

    await eventually("the counter has advanced", has_advanced)
    assert markers.check(markers.read_list(config)["pg_wal"], str(snapshot)) is Marker.OUTDATED


def test_pg_wal_may_be_newer_than_the_data_directory(config: ServerConfig) -> None:
    inspection = Inspection()
    inspection.run(config, running=True, marks=True)
    older = markers.read_list(config)
    for _ in range(3):
        inspection.run(config, running=True, marks=True)
    markers.write_list(config, older)
    assert Inspection().prepare_start(config) is None


def with_wal_counter(config: ServerConfig) -> markers.KnownPart:
    known = markers.read_list(config)["pg_wal"]
    assert known.wal_counter
    return known


def test_the_marker_stays_as_older_agents_expect(config: ServerConfig, wal: Path) -> None:
    known = with_wal_counter(config)
    assert (wal / known.marker).read_text() == f"{known.counter:020}\n"


def test_recreated_markers_fit_a_list_that_was_not_saved(config: ServerConfig, wal: Path) -> None:
    known = with_wal_counter(config)
    for file in wal.glob("pgsql_tmp*"):
        file.unlink()
    markers.create(config, known)
    assert Inspection().run(config, running=True, marks=True) is None

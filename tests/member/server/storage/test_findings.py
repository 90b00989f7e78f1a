"""Tests what the agent reports and refuses after an inspection of the disks."""

import asyncio
import os
import shutil
import subprocess
import threading
from collections.abc import Iterator
from dataclasses import dataclass, replace
from pathlib import Path
from types import SimpleNamespace
from typing import cast

import pytest

from pgregent.core.errors import Refused, Unavailable
from pgregent.core.types import problem_kinds as kinds
from pgregent.core.types.observation import Fault, PgState, Postgres, StorageCondition
from pgregent.member.server.monitor.observer import Observer
from pgregent.member.server.server_config import ServerConfig
from pgregent.member.server.storage import markers, stale_copies
from pgregent.member.server.storage import monitor as monitor_module
from pgregent.member.server.storage.monitor import StorageMonitor
from tests.member.server.storage import layout
from tests.member.server.storage.layout import LINK, has_run, lose_markers
from tests.member.server.storage.suspects_helpers import MISSED
from tests.member.server.storage.vanished_disks_helpers import unmounted
from tests.rigs.postgresql.configs import config_with
from tests.rigs.postgresql.pg import small_disk
from tests.rigs.refusals import refused
from tests.rigs.waiting import LIMIT_S, eventually

STOPPED, PRIMARY = Postgres(PgState.STOPPED), Postgres(PgState.PRIMARY)


@dataclass
class Server:
    """What the monitor needs of an `Observer`."""

    config: ServerConfig
    postmaster: int | None = None


@pytest.fixture
def server(tmp_path: Path) -> Server:
    return Server(layout.member(tmp_path))


@pytest.fixture
def monitor(
    server: Server, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> Iterator[StorageMonitor]:
    """It inspects the disks only on request. It does not watch the real mount table, because any
    mount on this machine, as by another test, would cause an inspection."""
    mount_table = layout.write(tmp_path / "mountinfo")
    monkeypatch.setattr(monitor_module, "mounts", SimpleNamespace(MOUNTINFO=mount_table))
    for name in ("CHECK_EVERY", "BRIEFLY", "HANGS_AFTER"):
        monkeypatch.setattr(monitor_module, name, LIMIT_S)
    made = StorageMonitor(cast(Observer, server), lambda: None)
    yield made
    made.close()


def kinds_of(seen: Postgres) -> list[str]:
    return [problem.kind for problem in seen.problems]


async def test_the_first_observation_has_the_missing_disk(
    monitor: StorageMonitor, tmp_path: Path
) -> None:
    with unmounted(tmp_path / "tables"):
        seen = await monitor.with_finding(STOPPED)
        assert seen.storage and kinds_of(seen) == [kinds.STORAGE_MISSING] and not seen.fault
        with refused("storage_missing"):
            await monitor.require_for_start()
    await monitor.require_for_start()
    assert await monitor.with_finding(STOPPED) == STOPPED


async def test_a_primary_has_a_fault_for_as_long_as_its_disk_is_missing(
    monitor: StorageMonitor, server: Server, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    clock = [100.0]
    monkeypatch.setattr(monitor_module, "now", lambda: clock[0])

    async def fault_after(seconds: float) -> Fault | None:
        clock[0] += seconds
        await monitor.record_shutdown()
        return (await monitor.with_finding(PRIMARY)).fault

    has_run(server.config)
    lose_markers(tmp_path / "tables")
    await monitor.accept_loss(is_primary=False)  # The doubt that remains does not start the time.
    server.postmaster = 1
    for _ in range(2):
        assert await fault_after(1) is None
        with unmounted(tmp_path / "tables"):
            await fault_after(1)
            fault = await fault_after(7)
            assert fault and fault.of_disk and fault.seconds == 7
            other = replace(PRIMARY, fault=Fault(text="another", seconds=60, of_disk=False))
            assert (await monitor.with_finding(other)).fault == other.fault


async def test_a_server_starts_votes_and_serves_after_an_accepted_loss(
    monitor: StorageMonitor, server: Server, tmp_path: Path
) -> None:
    has_run(server.config)
    lose_markers(tmp_path / "tables")
    await monitor.accept_loss(is_primary=False)
    await monitor.require_for_start()
    await monitor.require_for_vote()
    seen = await monitor.with_finding(PRIMARY)
    assert kinds_of(seen) == [kinds.STORAGE_INCOMPLETE] and not seen.fault


async def test_trust_ends_the_fault_at_once(
    monitor: StorageMonitor, server: Server, tmp_path: Path
) -> None:
    has_run(server.config)
    lose_markers(tmp_path / "tables")
    assert (await monitor.with_finding(STOPPED)).storage
    await monitor.trust()
    assert await monitor.with_finding(STOPPED) == STOPPED


async def test_only_a_shutdown_marks_the_disks_of_a_stopped_server(
    monitor: StorageMonitor, server: Server
) -> None:
    await monitor.with_finding(STOPPED)
    await monitor.require_for_vote()
    assert not markers.read_list(server.config)
    await monitor.record_shutdown()
    assert LINK in markers.read_list(server.config)


async def test_warnings_leave_the_server_usable(
    monitor: StorageMonitor, server: Server, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(stale_copies, "SEARCH_EVERY", 0.0)
    server.config.log_file.write_text(MISSED)
    layout.write(tmp_path / "tables/pgregent-copy-1" / layout.TABLE)
    server.postmaster = 1
    for _ in range(2):
        await monitor.record_shutdown()
    seen = await monitor.with_finding(PRIMARY)
    assert kinds_of(seen) == [kinds.STORAGE_SUSPECT, kinds.STALE_TABLESPACE]
    assert not seen.storage and not seen.fault


async def test_a_new_data_directory_is_inspected_afresh(
    monitor: StorageMonitor, server: Server, tmp_path: Path
) -> None:
    has_run(server.config)
    lose_markers(tmp_path / "tables")
    assert (await monitor.with_finding(STOPPED)).storage
    layout.reclone(server.config, "new")
    monitor.forget()
    assert await monitor.with_finding(STOPPED) == STOPPED
    monitor.forget()
    shutil.rmtree(tmp_path / "tables")
    assert (await monitor.with_finding(STOPPED)).storage


async def test_a_disk_that_hangs_counts_as_missing_and_its_late_answer_is_dropped(
    monitor: StorageMonitor, server: Server, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(monitor_module, "HANGS_AFTER", 0.01)
    server.config = config_with(server.config, start_timeout=0.01)
    file = server.config.data_dir / markers.LIST_FILE
    os.mkfifo(file)
    with unmounted(tmp_path / "tables"), file.open("r+b", buffering=0) as pipe:

        async def hangs() -> bool:
            with pytest.raises(Unavailable):
                await monitor.require_for_start()
            seen = await monitor.with_finding(STOPPED)
            is_missing = seen.storage and seen.storage.condition is StorageCondition.MISSING
            return bool(is_missing) and kinds_of(seen) == [kinds.STORAGE_MISSING]

        await eventually("the disk counts as missing", hangs)
        assert kinds_of(await monitor.with_finding(PRIMARY)) == [kinds.WORK_FAILING]
        monitor.forget()
        pipe.write(b"{}")
        file.unlink()
        # Every further inspection fails, so only the old one could report the missing disk.
        shutil.rmtree(server.config.state_dir)
        server.config.state_dir.symlink_to(server.config.state_dir)
        pipe.close()
        server.config = config_with(server.config, start_timeout=LIMIT_S)
        with pytest.raises(Refused):
            await monitor.require_for_start()
        assert not (await monitor.with_finding(PRIMARY)).storage


async def test_a_disk_over_the_state_directory_restarts_the_agent(
    monitor: StorageMonitor, server: Server, tmp_path: Path
) -> None:
    restarts = threading.Event()
    monitor._restart_agent = restarts.set
    await monitor.require_for_start()
    server.config.state_dir.rename(tmp_path / "hidden")
    await monitor.require_for_start()
    await monitor.with_finding(STOPPED)
    assert not monitor.is_covered and not restarts.is_set()
    server.config.state_dir.mkdir()
    with refused("storage_missing"):
        await monitor.require_for_vote(only_wal=True)
    await monitor.with_finding(STOPPED)
    assert monitor.is_covered and restarts.is_set()


async def test_one_thread_inspects_the_disks_until_the_end(monitor: StorageMonitor) -> None:
    before = set(threading.enumerate())
    for _ in range(2):
        await monitor.require_for_start()
    (thread,) = (one for one in set(threading.enumerate()) - before if one.name == "storage")
    assert thread.daemon, "a disk that hangs would keep the agent from exiting"
    monitor.close()
    thread.join(LIMIT_S)
    assert not thread.is_alive()


async def test_the_process_limit_prevents_a_start_and_is_reported(
    monitor: StorageMonitor, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def fail(_: threading.Thread) -> None:
        raise RuntimeError("can't start new thread")

    with monkeypatch.context() as patch:
        patch.setattr(threading.Thread, "start", fail)
        patch.setattr(monitor_module, "HANGS_AFTER", 0.0)
        with pytest.raises(Unavailable):
            await monitor.require_for_start()
        assert kinds.WORK_FAILING in kinds_of(await monitor.with_finding(PRIMARY))
    with unmounted(tmp_path / "tables"):
        assert (await monitor.with_finding(STOPPED)).storage


@pytest.mark.needs("root")
async def test_a_read_only_tablespace_is_reported_once_and_keeps_its_marker(
    monitor: StorageMonitor, server: Server, tmp_path: Path
) -> None:
    with small_disk(tmp_path / "disk", 1) as disk:
        for key, name in ((LINK, "disk/tables"), ("pg_wal", "disk/wal")):
            layout.move(server.config, key, name)
        has_run(server.config)
        known = markers.read_list(server.config)
        await asyncio.to_thread(subprocess.run, ["mount", "-o", "remount,ro", disk], check=True)
        await monitor.require_for_start()
        seen = await monitor.with_finding(STOPPED)
        assert kinds_of(seen) == [kinds.TABLESPACE_STALLED]
        assert str(disk / "tables") in seen.problems[0].text
        assert await monitor.with_finding(seen) == seen
        assert markers.read_list(server.config) == known


@pytest.mark.needs("root")
def test_a_full_disk_gets_no_empty_marker(server: Server, tmp_path: Path) -> None:
    """That would count as an outdated one."""
    with small_disk(tmp_path / "disk", 1) as disk:
        tables = layout.move(server.config, LINK, "disk/tables")
        with pytest.raises(OSError, match="space"):
            (disk / "filler").write_bytes(bytes(2 << 20))
        has_run(server.config)
        assert not any(tables.glob("pgsql_tmp*"))
        (disk / "filler").unlink()
        has_run(server.config)
        assert markers.read_list(server.config)[LINK].marker

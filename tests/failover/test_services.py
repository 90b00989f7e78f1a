"""Tests a real cluster in which the entry point, the DCS, `pgregent up`, or everything fails."""

import shutil
import subprocess
import time
from collections.abc import Generator, Iterable
from contextlib import contextmanager
from pathlib import Path

import pytest

from pgregent.common.adapters.faults import kill_at_once
from pgregent.operations.drill.dcs_lock import locked
from tests.rigs.cluster.cluster import Cluster
from tests.rigs.cluster.faults import HeldSession, longer_than_the_lease
from tests.rigs.cluster.processes import kill_all_of
from tests.rigs.cluster.trial import Trial, Trials
from tests.rigs.waiting import LIMIT_S

pytestmark = pytest.mark.postgresql(17)


def test_a_killed_gate_is_replaced(trials: Trials) -> None:
    with trials.trial() as trial:
        cluster, gate = trial.cluster, int(trials.cluster.ps()["gate"])
        assert gate not in (cluster.up_pid, 0)
        with HeldSession(cluster.direct(trial.primary)) as direct:
            fault = kill_at_once([gate])
            trial.wait_writes(fault)
            assert direct.intact()
        assert cluster.ps()["gate"] not in (gate, None)
        assert cluster.wait_healthy() == trial.primary
        assert not trial.events("primary"), "a dead gate is no reason for a failover"


def test_the_next_up_adopts_the_processes_of_a_killed_one(trials: Trials) -> None:
    with trials.trial() as trial:
        cluster = trial.cluster
        before = cluster.ps()
        with HeldSession(cluster.direct(trial.primary)) as direct:
            kill_at_once([cluster.up_pid])
            cluster.reap_up()
            cluster.start()
            assert direct.intact()
        after = cluster.ps()
        assert after["members"] == before["members"], "the same processes go on"
        assert after["up"] == cluster.up_pid != before["up"]
        assert cluster.wait_healthy() == trial.primary


def test_everything_is_killed_at_once(trials: Trials) -> None:
    with trials.trial() as trial:
        cluster, dsn = trial.cluster, trials.cluster.dsn
        moment = time.monotonic()
        kill_all_of(cluster.base)
        cluster.reap_up()
        cluster.start()
        assert cluster.dsn == dsn, "ports are remembered"
        trial.wait_writes(moment)
        cluster.wait_healthy()


def write_through(trial: Trial, fault: float) -> None:
    """Writers go on through a fault of the DCS that outlasts the lease."""
    trial.wait_writes(fault + longer_than_the_lease())
    assert not trial.not_acknowledged(), "losing the DCS stops failover, not writes"
    assert not trial.events("primary")


def test_writes_go_on_while_the_dcs_is_locked(trials: Trials) -> None:
    with trials.trial() as trial:
        with locked(trial.cluster.dir / "dcs.sqlite") as fault:
            write_through(trial, fault)
        assert trial.cluster.wait_healthy() == trial.primary


def _mount(*arguments: str) -> None:
    subprocess.run(["mount", *arguments], timeout=LIMIT_S, check=True)


@contextmanager
def small_disk(cluster: Cluster, megabytes: int = 16) -> Generator[None]:
    """Put everything of a stopped cluster but its nodes on a small file system of its own."""
    aside = cluster.base / "aside"
    cluster.dir.rename(aside)
    cluster.dir.mkdir()
    mounted: list[Path] = []
    try:
        _mount("-t", "tmpfs", "-o", f"size={megabytes}m,mode=755", "none", str(cluster.dir))
        mounted.append(cluster.dir)
        for entry in aside.iterdir():
            if entry.name != "nodes":
                subprocess.run(["cp", "-a", entry, cluster.dir], check=True, timeout=LIMIT_S)
        nodes = cluster.dir / "nodes"
        nodes.mkdir()
        _mount("--bind", str(aside / "nodes"), str(nodes))
        mounted.append(nodes)
        yield
        cluster.stop()
    finally:
        _unmount(cluster, reversed(mounted))
        shutil.rmtree(cluster.dir)
        aside.rename(cluster.dir)


def _unmount(cluster: Cluster, paths: Iterable[Path]) -> None:
    kill_all_of(cluster.base)
    for path in paths:
        subprocess.run(["umount", "-l", path], check=True, timeout=LIMIT_S)


def fill(directory: Path) -> Path:
    """Fill the file system to the last byte; return the file that does it."""
    path = directory / "filler"
    with path.open("wb", buffering=0) as file:
        for size in (1 << 20, 4096, 1):
            try:
                while True:
                    file.write(b"\0" * size)
            except OSError:
                continue
    return path


@pytest.mark.needs("root")
def test_writes_go_on_while_the_disk_of_the_dcs_is_full(bin_dir: Path) -> None:
    with Cluster(bin_dir) as cluster:
        cluster.wait_healthy()
        assert cluster.stop() == 0
        with small_disk(cluster):
            cluster.start()
            with Trials(cluster).trial() as trial:
                filler = fill(cluster.dir)
                write_through(trial, time.monotonic())
                filler.unlink()
                assert cluster.wait_healthy() == trial.primary

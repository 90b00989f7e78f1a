"""Tests that today's agents start on the stopped cluster of each earlier release, and the
previous release's agents on today's."""

from pathlib import Path

import pytest

from tests.releases.stored.fixtures import FIXTURES
from tests.rigs.cluster.cluster import Cluster
from tests.rigs.cluster.command import COMMAND, run_command
from tests.rigs.cluster.faults import diverge
from tests.rigs.releases import PREVIOUS, run_with, source_of
from tests.rigs.waiting import until

pytestmark = pytest.mark.needs("git")

TODAY = Path(__file__).resolve().parents[3] / "src"
NEWEST = [*FIXTURES][-1]
_LINUX_CALLS = """
import ctypes, os, signal
import subprocess  # If it found os.pidfd_open at its import, it would expect further functions.
libc = ctypes.CDLL(None)
os.memfd_create = lambda name: libc.memfd_create(name.encode(), 1)
os.pidfd_open = lambda pid, flags=0: libc.syscall(434, pid, flags)
signal.pidfd_send_signal = lambda pidfd, number: libc.syscall(424, pidfd, number, None, 0)
"""
"""The first releases need these functions, which some builds of Python lack."""


@pytest.mark.parametrize("release", FIXTURES)
def test_a_stopped_cluster_is_upgraded(release: str, bin_dir: Path, tmp_path: Path) -> None:
    (old := tmp_path / "old").mkdir()
    (old / "pgregent").symlink_to(source_of(FIXTURES[release].commit) / "pgregent")
    (old / "sitecustomize.py").write_text(_LINUX_CALLS)
    nodes = 3 if release == NEWEST else 2
    check_replacement(old, TODAY, bin_dir, tmp_path / "installed", nodes)


def test_a_stopped_cluster_is_downgraded(bin_dir: Path, tmp_path: Path) -> None:
    check_replacement(TODAY, source_of(PREVIOUS), bin_dir, tmp_path / "installed", 3)


def check_replacement(
    first: Path, second: Path, bin_dir: Path, installed: Path, nodes: int
) -> None:
    """Assert that a cluster which the source `first` has created and stopped keeps its terms,
    configuration and rows under the source `second`, and fails over there."""
    installed.symlink_to(first)
    program = ("env", f"PYTHONPATH={installed}", *COMMAND)
    with Cluster(bin_dir, nodes, command=program) as cluster:
        cluster.sql(cluster.wait_healthy(), "CREATE TABLE kept AS SELECT 4711")
        for command in (("edit-config", "--set", "slots.barman.type=physical"), ("switchover",)):
            done = run_command(*program, *command, "--force", "-d", str(cluster.dir))
            assert done.code == 0, done.message
            cluster.wait_healthy()
        before = cluster.status("n1")["register"]
        assert cluster.stop() == 0

        installed.unlink()
        installed.symlink_to(second)
        cluster.start()
        primary = cluster.wait_healthy()
        version = run_with(second, "import pgregent; print(pgregent.__version__, end='')").decode()
        assert {cluster.status(name)["version"] for name in cluster.members} == {version}
        after = cluster.status(primary)["register"]
        assert after["terms"][: len(before["terms"])] == before["terms"]
        assert not cluster.events.named("rejoin", how="clone")
        shown = cluster.cli("show-config")
        assert "barman" in shown.out, shown.message

        until("a standby can take over", lambda: cluster.can_fail_over(primary))
        diverge(cluster, primary, megabytes=16)
        until("a failover", lambda: set(cluster.writable(cluster.members)) - {primary})
        assert cluster.sql(cluster.wait_healthy(), "TABLE kept") == [(4711,)]

"""Tests that a real cluster with WAL segments of 4 MB keeps its rows and a complete archive through
changes of primary and a major upgrade."""

import os
import signal
from pathlib import Path

import pytest

from tests.rigs.cluster.configured import ConfiguredCluster
from tests.rigs.cluster.plain import own
from tests.rigs.cluster.upgrades import DIGEST, UpgradeCluster
from tests.rigs.suites.postgresql import reachable
from tests.rigs.waiting import until


class SmallSegments(ConfiguredCluster):
    def write_file(self, name: str, **sections: object) -> None:
        bootstrap = {"dcs": self.dynamic, "initdb": [{"wal-segsize": 4}]}
        super().write_file(name, bootstrap=bootstrap, **sections)


@pytest.mark.slow
@pytest.mark.timeout(300)
def test_a_crash_a_rewind_and_a_switchover(bin_dir: Path) -> None:
    dynamic = {"synchronous_mode": "quorum", "postgresql": {"use_pg_rewind": True}}
    with SmallSegments(bin_dir, ("n1", "n2", "n3"), dynamic) as cluster:
        archive = cluster.base / "archive"
        archive.mkdir()
        own(archive)
        push = f"cp %p {archive}/new.$$ && mv {archive}/new.$$ {archive}/%f"
        cluster.postgresql = {
            "parameters": {"archive_mode": "on", "archive_command": push},
            "recovery_conf": {"restore_command": f"cp {archive}/%f %p"},
        }
        old = cluster.start().wait_healthy(timeout=150)
        cluster.follow_events()
        until("a failover would work", lambda: cluster.can_fail_over(old))
        cluster.sql(old, "CREATE TABLE rows AS SELECT generate_series(1, 100000) AS i")
        for (sender,) in cluster.sql(old, "SELECT pid FROM pg_stat_replication"):
            os.kill(sender, signal.SIGSTOP)
        cluster.sql(old, "SET synchronous_commit = local; INSERT INTO rows VALUES (0)")
        cluster.kill(old)
        new = cluster.wait_passing("/primary")
        cluster.sql(new, "INSERT INTO rows SELECT generate_series(100001, 200000)")
        cluster.start(old).wait_healthy()
        cluster.events.wait_named("rejoin", member=old, how="rewind")

        done = cluster.cli("switchover", "--candidate", old, "--force")
        assert done.code == 0, done.message
        cluster.sql(old, "INSERT INTO rows VALUES (200001)")
        for name in cluster.names:
            cluster.wait_sql(name, "SELECT min(i), count(*) FROM rows", [(1, 200001)])
        ((last,),) = cluster.sql(old, "SELECT pg_walfile_name(pg_switch_wal() - 1)")
        until("the last segment is archived", (archive / last).exists)
        files = list(archive.glob("[0-9A-F]" * 24))
        assert {file.stat().st_size for file in files} == {4 << 20}
        numbers = {int(file.name[16:], 16) for file in files}
        assert numbers == set(range(min(numbers), int(last[16:], 16) + 1))


class SmallUpgrade(SmallSegments, UpgradeCluster):
    pass


@pytest.mark.postgresql(16)
@pytest.mark.slow
def test_a_major_upgrade_keeps_the_size(bin_dir: Path) -> None:
    with SmallUpgrade(bin_dir) as cluster:
        digest = cluster.fill()
        done = cluster.cli("upgrade", "--to", str(reachable(18)), "--force", timeout=300)
        assert done.code == 0, done.message
        cluster.wait_healthy()
        assert cluster.versions() == {18}
        for name in cluster.names:
            assert cluster.sql(name, "SHOW wal_segment_size") == [("4MB",)]
            assert cluster.sql(name, DIGEST) == digest

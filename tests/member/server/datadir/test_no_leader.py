"""A replica method with `no_leader` restores a backup while there is no primary."""

from pathlib import Path

import pytest

from tests.operations.standby_cluster.standby_cluster_helpers import _back_up
from tests.rigs.cluster.configured import ConfiguredCluster
from tests.rigs.cluster.plain import own

pytestmark = pytest.mark.postgresql(14)


@pytest.mark.slow
def test_a_new_member_starts_from_the_archive_and_follows_the_returning_primary(
    bin_dir: Path,
) -> None:
    with ConfiguredCluster(bin_dir, ("a1", "a2")) as cluster:
        archive, backup = cluster.base / "archive", cluster.base / "backup"
        for folder in (archive, backup):
            folder.mkdir(mode=0o700)
            own(folder)
        push = f"cp %p {archive}/%f.new && mv {archive}/%f.new {archive}/%f"
        cluster.postgresql = {
            "parameters": {"archive_mode": "on", "archive_command": push},
            "recovery_conf": {"restore_command": f"cp {archive}/%f %p"},
            "create_replica_methods": ["restored"],
            "restored": {
                "command": f"cp -aT {backup} {cluster.base}/a2/data",
                "no_params": True,
                "no_leader": True,
            },
        }
        cluster.start("a1").wait_passing("/primary")
        _back_up(bin_dir, cluster, backup)
        cluster.sql("a1", "CREATE TABLE rows AS SELECT 1 AS i")
        ((last,),) = cluster.sql("a1", "SELECT pg_walfile_name(pg_switch_wal())")
        cluster.wait_sql("a1", "SELECT last_archived_wal FROM pg_stat_archiver", [(last,)])
        cluster.stop("a1")

        cluster.start("a2").wait_sql("a2", "SELECT i FROM rows", [(1,)])
        assert cluster.passes("/primary") == []
        cluster.start("a1").wait_passing("/primary", "a1")
        cluster.sql("a1", "INSERT INTO rows VALUES (2)")
        cluster.wait_sql("a2", "SELECT i FROM rows ORDER BY i", [(1,), (2,)])

"""Tests that two real clusters which share only a WAL archive can swap their roles."""

from pathlib import Path

import pytest

from tests.operations.standby_cluster.standby_cluster_helpers import _back_up
from tests.rigs.cluster.configured import ConfiguredCluster
from tests.rigs.cluster.plain import own


@pytest.mark.postgresql(14)
def test_sites_swap_through_an_archive(bin_dir: Path) -> None:
    """The demoted site's last segment reaches the other, and the other's timeline is found."""
    with (
        ConfiguredCluster(bin_dir, ("a1",)) as first,
        ConfiguredCluster(bin_dir, ("b1",)) as second,
    ):
        archive, backup = first.base / "archive", first.base / "backup"
        for folder in (archive, backup):
            folder.mkdir(mode=0o700)
            own(folder)
        push = f"cp %p {archive}/%f.new && mv {archive}/%f.new {archive}/%f"
        archiving, get = {"archive_mode": "on", "archive_command": push}, f"cp {archive}/%f %p"
        first.postgresql = {"parameters": archiving}
        first.start().wait_passing("/primary")
        _back_up(bin_dir, first, backup)
        first.sql("a1", "CREATE TABLE rows AS SELECT 1 AS i")
        second.dynamic = {"standby_cluster": {"restore_command": get}}
        second.postgresql = {
            "parameters": archiving,
            "create_replica_methods": ["restored"],
            "restored": {"command": f"cp -a {backup}/. {second.base}/b1/data", "no_params": True},
        }
        second.start().wait_passing("/standby-leader")

        demoted = first.cli("demote-cluster", "--force", "--restore-command", get)
        assert demoted.code == 0, demoted.message
        ((end,),) = first.sql("a1", "SELECT pg_last_wal_replay_lsn()::text")
        second.wait_sql("b1", f"SELECT pg_last_wal_replay_lsn() >= '{end}'", [(True,)])
        promoted = second.cli("promote-cluster", "--force")
        assert promoted.code == 0, promoted.message
        second.sql("b1", "INSERT INTO rows VALUES (2)")
        second.sql("b1", "SELECT pg_switch_wal()")
        first.wait_sql("a1", "SELECT i FROM rows ORDER BY i", [(1,), (2,)])

"""Tests that `pgregent.key` can replace the replication password as the key of a real cluster,
without a restart."""

from pathlib import Path

import yaml

from tests.rigs.cluster.cluster import Cluster
from tests.rigs.cluster.command import run_cli
from tests.rigs.cluster.faults import kill_postgres
from tests.rigs.cluster.trial import Trials
from tests.rigs.waiting import until


def test_a_key_is_introduced_in_a_running_cluster(bin_dir: Path) -> None:
    with Cluster(bin_dir, nodes=2) as cluster:
        cluster.wait_healthy()
        files = [cluster.dir / "nodes" / name / "agent.yml" for name in cluster.members]
        earlier = cluster.base / "earlier.yml"
        earlier.write_text(files[0].read_text())
        for file in files:
            config = yaml.safe_load(file.read_text())
            config.setdefault("pgregent", {})["key"] = "a key of its own"
            file.write_text(yaml.safe_dump(config))
        done = cluster.cli("reload", "--force")
        assert done.code == 0 and "restart" not in done.message, done.message
        assert run_cli("reload", "-c", str(earlier), "--force").code == 0

        for name in cluster.members:
            done = cluster.cli("agent-restart", name)
            assert done.code == 0, done.message
        # An agent revokes the previous key only once the others have answered to the new one.
        until(
            "the previous key is refused",
            lambda: "not signed" in run_cli("reload", "-c", str(earlier), "--force").message,
        )
        assert run_cli("reload", "-c", str(files[0]), "--force").code == 0
        with Trials(cluster).trial() as trial:
            trial.wait_writes(kill_postgres(cluster, trial.primary))
            assert cluster.wait_healthy() != trial.primary

"""Tests that a real cluster refuses an agent whose file was copied from another member without
changing its `name`."""

from pathlib import Path

import yaml

from tests.rigs.cluster.cluster import Cluster
from tests.rigs.cluster.command import run_cli
from tests.rigs.ports import free_ports
from tests.rigs.waiting import until


def standbys_in_rule(cluster: Cluster) -> int:
    return sum(row["Role"] == "Quorum Standby" for row in cluster.listed())


def test_a_name_that_is_in_use_is_refused_and_nothing_changes(bin_dir: Path) -> None:
    with Cluster(bin_dir) as cluster:
        primary = cluster.wait_healthy()
        until("commits wait for both", lambda: standbys_in_rule(cluster) == 2)
        name = next(n for n in cluster.members if n != primary)
        rule = cluster.events.mark()
        config = yaml.safe_load((cluster.dir / "nodes" / name / "agent.yml").read_text())
        sql, rest = free_ports(2)
        data_dir = cluster.base / "copy" / "data"
        data_dir.parent.mkdir(mode=0o711)
        config["postgresql"] |= {
            "data_dir": str(data_dir),
            "listen": f"127.0.0.1:{sql}",
            "connect_address": f"127.0.0.1:{sql}",
        }
        config["restapi"] |= {
            "listen": f"127.0.0.1:{rest}",
            "connect_address": f"127.0.0.1:{rest}",
        }
        file = cluster.base / "copy" / "agent.yml"
        file.write_text(yaml.safe_dump(config))
        done = run_cli("agent", str(file))
        assert done.code == 2, done.message
        assert f"there is already a node named '{name}' running" in done.message
        assert not data_dir.exists()
        assert cluster.wait_healthy() == primary
        assert not cluster.events.named("rule", rule)

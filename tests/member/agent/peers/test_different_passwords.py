"""Tests a real cluster in which one member's file has another superuser's password."""

import json
from pathlib import Path
from typing import Any

import yaml

from tests.rigs.cluster.command import run_cli
from tests.rigs.cluster.configured import ConfiguredCluster
from tests.rigs.cluster.faults import kill_postgres
from tests.rigs.waiting import until


class WithStray(ConfiguredCluster):
    """No password is checked on these hosts, so a wrong one goes unnoticed."""

    stray = "n3"

    def _document(self, name: str, place: Path) -> dict[str, Any]:
        document = super()._document(name, place)
        server = document["postgresql"]
        server["pg_hba"] = [
            f"host {what} all 127.0.0.1/32 trust" for what in ("all", "replication")
        ]
        if name == self.stray:
            server["authentication"]["superuser"]["password"] = "another"
        return document


def test_members_with_different_passwords_stay_together_with_a_finding(bin_dir: Path) -> None:
    with WithStray(bin_dir, ("n1", "n2", "n3"), {"synchronous_mode": "quorum"}) as cluster:
        tool = cluster.base / "backup-tool.yml"
        login = {"authentication": {"replication": {"password": cluster.password}}}
        tool.write_text(yaml.safe_dump({"scope": "demo", **cluster.store, "postgresql": login}))

        def obeys_tool() -> bool:
            return run_cli("reload", "n1", "-c", str(tool), "--force").code == 0

        def kinds() -> set[str]:
            found = json.loads(cluster.cli("doctor", "--format", "json").out)["findings"]
            return {finding["kind"] for finding in found}

        cluster.start("n1", "n2")
        until("the cluster", lambda: cluster.writable(["n1", "n2"]))
        until("the replication password is refused", lambda: not obeys_tool())
        cluster.start("n3")
        cluster.wait_healthy()
        until("the finding", lambda: "old_key" in kinds())
        switchover = cluster.cli_of("n3", "switchover", "--candidate", "n3", "--force")
        assert switchover.code == 0 and cluster.wait_healthy() == "n3", switchover.message
        kill_postgres(cluster, first := cluster.primary())
        until("a failover", lambda: cluster.wait_healthy() != first)

        cluster.stray = ""
        cluster.write_file("n3")
        assert cluster.cli_of("n3", "reload", "n3", "--force").code == 0
        until("the replication password is refused again", lambda: not obeys_tool())
        until("the finding ends", lambda: "old_key" not in kinds())
        cluster.wait_healthy()

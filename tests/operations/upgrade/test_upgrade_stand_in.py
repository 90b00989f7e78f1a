"""Tests a minor update in which another standby takes the place of the synchronous standby that is
being restarted."""

from pathlib import Path
from typing import Any

import pytest
from click.testing import CliRunner

from pgregent.cli.main import main
from pgregent.operations.client.target import Target
from pgregent.operations.rolling import procedure
from pgregent.operations.rolling.restart import restart_member
from pgregent.operations.upgrade.client import minor
from tests.failover.sync_priority_helpers import CONFIRMS
from tests.rigs.cluster.configured import ConfiguredCluster
from tests.rigs.cluster.servers import copy_programs
from tests.rigs.waiting import LIMIT_S


def assert_updates(cluster: ConfiguredCluster, new: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(procedure, "CATCH_UP_S", LIMIT_S / 5)
    command = ["upgrade", "--to", str(new), "--force", "-c", str(cluster.file("n1"))]
    done = CliRunner().invoke(main, command, catch_exceptions=False)

    assert done.exit_code == 0, done.output
    for name in cluster.names:
        assert Path(f"/proc/{cluster.postmaster(name)}/exe").resolve().parent == new


@pytest.mark.postgresql(18)
def test_a_minor_update_does_not_wait_for_a_stand_in_to_be_synchronous_again(
    bin_dir: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """n3 stands in while n2 restarts. Its tag makes that last until its own turn."""
    tags = {"n3": {"nosync": True}}
    names = ("n1", "n2", "n3")
    with ConfiguredCluster(bin_dir, names, {"synchronous_mode": "quorum"}, tags) as cluster:
        new = copy_programs(bin_dir, cluster.base / "new")
        cluster.start("n1").wait_passing("/primary")
        cluster.start("n2", "n3").wait_sql("n1", CONFIRMS, [("n2",)])
        cluster.wait_passing("/replica", "n2", "n3")

        def restart(target: Target, name: str, *arguments: Any, **options: Any) -> None:
            stands_in = name == "n2"
            tags["n3"]["nosync"] = not stands_in
            cluster.write_file("n3")
            assert cluster.cli("reload", cluster.scope, "n3", "--force").code == 0
            expected = [("n2",), ("n3",)] if stands_in else [("n2",)]
            cluster.wait_sql("n1", f"{CONFIRMS} ORDER BY 1", expected)
            restart_member(target, name, *arguments, **options)

        monkeypatch.setattr(minor, "restart_member", restart)
        assert_updates(cluster, new, monkeypatch)


@pytest.mark.postgresql(18)
def test_a_minor_update_ends_although_a_standby_has_lost_its_place_in_the_sync_set(
    bin_dir: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """`balanced` wants one standby here, and keeps the one that has replaced a restarting one."""
    names = ("n1", "n2", "n3")
    dynamic = {"synchronous_mode": "quorum", "synchronous_cross_site": "balanced"}
    with ConfiguredCluster(bin_dir, names, dynamic) as cluster:
        cluster.sites = dict(zip(names, "abc", strict=True))
        new = copy_programs(bin_dir, cluster.base / "new")
        cluster.start("n1").wait_passing("/primary")
        cluster.start("n2").wait_sql("n1", CONFIRMS, [("n2",)])
        cluster.start("n3").wait_passing("/replica", "n2", "n3")
        assert_updates(cluster, new, monkeypatch)

"""Tests `failover_timeout` in a cluster that has agents of the last release without it."""

import subprocess
import time
from pathlib import Path

import pytest

from pgregent.adapters.faults import frozen
from tests.rigs.cluster.command import COMMAND, clean_environment
from tests.rigs.cluster.configured import ConfiguredCluster
from tests.rigs.cluster.faults import HeldSession
from tests.rigs.releases import source_of
from tests.rigs.waiting import LIMIT_S, until

pytestmark = [pytest.mark.timing, pytest.mark.needs("git")]

WITHOUT_TIMEOUT = "00767c99"
TIMEOUT_S = 8


def wait_redundant(cluster: ConfiguredCluster) -> str:
    primary = cluster.wait_healthy()
    until("both standbys are candidates", lambda: len(cluster.status(primary)["candidates"]) == 2)
    return primary


def test_older_agents_run_with_the_setting_and_keep_it(bin_dir: Path, tmp_path: Path) -> None:
    older = source_of(WITHOUT_TIMEOUT, tmp_path)
    with ConfiguredCluster(bin_dir, ("n1", "n2", "n3"), {"synchronous_mode": "quorum"}) as cluster:
        cluster.start("n1").wait_passing("/primary")
        assert cluster.patch("n1", "/config", {"failover_timeout": TIMEOUT_S}) == 200
        cluster.start("n2")
        cluster.start("n3", release=older)
        wait_redundant(cluster)

        # The older standby suspects the primary after 1 s, but cannot replace it alone.
        with HeldSession(cluster.superuser("n1")) as session:
            with frozen(sorted(cluster.all_processes_of("n1"))):
                time.sleep(TIMEOUT_S / 2)
            assert wait_redundant(cluster) == "n1" and session.intact()

        assert cluster.cli("switchover", "--candidate", "n3", "--force").code == 0
        assert wait_redundant(cluster) == "n3"
        edit = [*COMMAND, "edit-config", "-c", "n3/agent.yml", "-p", "work_mem=5MB", "--force"]
        environment = clean_environment(PYTHONPATH=str(older))
        subprocess.run(edit, env=environment, cwd=cluster.base, timeout=LIMIT_S, check=True)
        assert cluster.patch("n3", "/config", {"loop_wait": 5}) == 200
        for name in cluster.names:
            cluster.wait_sql(name, "SHOW work_mem", [("5MB",)])
            assert cluster.get(name, "/config")[1]["failover_timeout"] == TIMEOUT_S

        cluster.sql("n3", "CREATE TABLE kept AS SELECT 1")
        with frozen(sorted(cluster.all_processes_of("n3"))) as began:
            until(
                "a failover",
                lambda: any(cluster.get(n, "/primary")[0] == 200 for n in ("n1", "n2")),
            )
            assert time.monotonic() - began > TIMEOUT_S - 1
        until("n3 follows", lambda: cluster.get("n3", "/replica")[0] == 200)
        assert cluster.sql(cluster.wait_healthy(), "TABLE kept") == [(1,)]

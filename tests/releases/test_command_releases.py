"""Tests that the commands of one release follow operations on the agents of the other one."""

import json
from pathlib import Path

import pytest

from tests.rigs.cluster.command import COMMAND, run_command
from tests.rigs.cluster.configured import ConfiguredCluster
from tests.rigs.releases import PREVIOUS, source_of
from tests.rigs.waiting import until

pytestmark = pytest.mark.needs("git")


@pytest.mark.parametrize("earlier", ["commands", "agents"])
def test_daily_commands_work_across_releases(bin_dir: Path, earlier: str) -> None:
    previous = source_of(PREVIOUS)
    agents = previous if earlier == "agents" else None
    source = {"PYTHONPATH": str(previous)} if earlier == "commands" else {}
    with ConfiguredCluster(bin_dir, ("n1", "n2"), {"synchronous_mode": "quorum"}) as cluster:

        def run(*words: str) -> str:
            done = run_command(*COMMAND, *words, "-c", "n1/agent.yml", cwd=cluster.base, **source)
            assert done.code == 0, done.message
            return done.out

        cluster.start("n1", release=agents).wait_passing("/primary")
        cluster.start("n2", release=agents).wait_passing("/replica")
        postmaster = cluster.postmaster("n2")
        run("restart", "n2", "--force")
        assert cluster.postmaster("n2") != postmaster

        until("n2 could take over", lambda: cluster.status("n1")["candidates"])
        run("switchover", "--candidate", "n2", "--force")
        assert json.loads(run("why", "-f", "json"))["primary"] == "n2"

        cluster.wait_passing("/replica", "n1")
        run("reinit", "n1", "--wait", "--force")
        members = json.loads(run("list", "-f", "json"))
        assert [member["Member"] for member in members] == ["n1", "n2"]
        assert cluster.sql("n1", "SELECT status FROM pg_stat_wal_receiver") == [("streaming",)]

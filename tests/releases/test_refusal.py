"""Tests the refusal to upgrade beside agents and guards of unsupported releases, and what the new
agents do if they meet those nevertheless."""

import json
import signal
from pathlib import Path

import pytest

from tests.rigs.cluster.cluster import Cluster
from tests.rigs.cluster.command import COMMAND, Finished, run_cli
from tests.rigs.cluster.configured import ConfiguredCluster
from tests.rigs.cluster.faults import HeldSession
from tests.rigs.cluster.processes import alive, send
from tests.rigs.releases import PREVIOUS, RELEASES, source_of
from tests.rigs.waiting import until

pytestmark = pytest.mark.needs("git")

SENDERS = "SELECT sync_state FROM pg_stat_replication WHERE state = 'streaming'"


def is_refusal(done: Finished, culprit: str) -> bool:
    return done.code == 2 and "[old_release]" in done.err and culprit in done.err


def replace_agent(cluster: ConfiguredCluster, name: str, release: Path | None = None) -> None:
    """Start an agent of that release, or of the current one, while PostgreSQL keeps running."""
    agent = cluster.node(name).agent
    assert agent is not None
    send([agent], signal.SIGUSR1)
    until("the agent exits", lambda: not alive(agent))
    cluster.start(name, release=release)


def severities(cluster: ConfiguredCluster) -> set[str]:
    """Return the severities with which `doctor` reports an old release."""
    findings = json.loads(cluster.cli("doctor", "-f", "json").out)["findings"]
    return {finding["severity"] for finding in findings if finding["kind"] == "old_release"}


def test_an_old_agent_of_another_member(bin_dir: Path) -> None:
    previous = source_of(PREVIOUS)
    old = source_of(RELEASES["0.6"])
    with ConfiguredCluster(bin_dir, ("n1", "n2"), {"synchronous_mode": "quorum"}) as cluster:
        cluster.start("n1", release=previous).wait_passing("/primary")
        cluster.start("n2", release=old).wait_sql("n1", SENDERS, [("quorum",)])
        assert is_refusal(cluster.on_host("n1", "agent", "--check"), "n2")

        cluster.stop("n2")
        done = cluster.on_host("n1", "agent", "--check")
        assert done.code == 0 and "n2" in done.out, done.message
        replace_agent(cluster, "n1")
        cluster.wait_passing("/primary")

        cluster.start("n2", release=old).wait_passing("/replica", "n2")
        until("the finding", lambda: severities(cluster) == {"critical"})
        assert cluster.sql("n1", SENDERS) == [("async",)]

        cluster.stop("n2")
        cluster.start("n2").wait_sql("n1", SENDERS, [("quorum",)])
        assert not severities(cluster)


def test_an_old_guard(bin_dir: Path) -> None:
    with ConfiguredCluster(bin_dir, ("n1",)) as cluster:
        cluster.start("n1", release=source_of(RELEASES["0.3"]))
        cluster.wait_passing("/primary")
        with HeldSession(cluster.superuser("n1")) as session:
            replace_agent(cluster, "n1", source_of(PREVIOUS))
            cluster.wait_passing("/primary")
            done = cluster.on_host("n1", "agent", "--check")
            assert is_refusal(done, str(cluster.node("n1").guard)), done.message

            replace_agent(cluster, "n1")
            cluster.wait_passing("/primary")
            assert severities(cluster) == {"critical"}
            assert session.intact()

        cluster.stop("n1")
        cluster.start("n1").wait_passing("/primary")
        assert cluster.on_host("n1", "agent", "--check").code == 0
        assert not severities(cluster)


def test_agent_restart_leaves_an_old_agent_running(bin_dir: Path) -> None:
    old = source_of(RELEASES["0.6"])
    with Cluster(bin_dir, 2, command=("env", f"PYTHONPATH={old}", *COMMAND)) as cluster:
        name = cluster.standbys()[0]
        before = cluster.node(name)
        assert is_refusal(run_cli("agent-restart", name, "-d", str(cluster.dir)), name)
        assert cluster.node(name) == before

"""Tests that real agents find each other when they restart while the DCS is down. As with Patroni,
their files name no other members."""

import os
import signal
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path

import pytest

from pgregent.member.agent.dynamic_config import COPY_FILE
from pgregent.member.agent.state_file import StateFile
from tests.rigs.cluster.configured import HOST, ConfiguredCluster
from tests.rigs.ports import free_ports

pytestmark = pytest.mark.needs("etcd")


@pytest.fixture
def cluster(bin_dir: Path) -> Iterator[ConfiguredCluster]:
    with ConfiguredCluster(bin_dir, ("n1", "n2"), {"synchronous_mode": True}, dcs="etcd") as found:
        found.start("n1").wait_passing("/primary")
        found.start("n2").wait_passing("/sync", "n2")
        yield found


def end_agents(cluster: ConfiguredCluster, *names: str) -> None:
    for name in names:
        agent = cluster.node(name).agent
        assert agent is not None
        os.kill(agent, signal.SIGUSR1)
        cluster.wait_gone({agent})


def test_new_agents_find_each_other(cluster: ConfiguredCluster) -> None:
    postmaster, state_dir = cluster.postmaster("n1"), cluster.base / "n1" / "data.pgregent"
    cluster.dcs_server.kill()

    def goes_on(case: str) -> None:
        """A new agent passes /primary only once its standby has renewed the lease."""
        cluster.start_stopped()
        cluster.wait_passing("/primary", "n1")
        cluster.sql("n1", f"CREATE TABLE {case} ()")
        assert cluster.postmaster("n1") == postmaster

    end_agents(cluster, "n1", "n2")
    goes_on("with_saved_addresses")

    end_agents(cluster, "n1", "n2")
    (cluster.rest["n2"],) = free_ports(1)
    url = f"http://{HOST}:{cluster.rest['n2']}"
    cluster.members["n2"] = replace(cluster.members["n2"], api_url=url)
    goes_on("with_a_standby_that_has_moved")

    end_agents(cluster, "n1")
    store = StateFile(state_dir)
    store.save(replace(store.load("n1"), api_urls={}))
    goes_on("with_the_state_of_an_older_release")

    end_agents(cluster, "n1")
    (state_dir / COPY_FILE).write_text("{")
    goes_on("with_a_damaged_dynamic_configuration")

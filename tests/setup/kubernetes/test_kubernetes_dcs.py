"""Tests a failover and a DCS outage with the lab report's two nodes, whose DCS is a real Kubernetes
API server."""

import time
from pathlib import Path

import pytest

from tests.rigs.cluster.faults import kill_node
from tests.rigs.cluster.pair import Pair
from tests.rigs.cluster.trial import Trials
from tests.rigs.dcs import kubernetes_servers
from tests.rigs.waiting import until

pytestmark = pytest.mark.needs(*kubernetes_servers.NEEDS, "haproxy")


def test_a_failover_then_an_outage_of_the_api_server(bin_dir: Path) -> None:
    server = kubernetes_servers.shared()

    pair = Pair(bin_dir, dcs="local")
    pair.dcs_server, pair.store = server, {"kubernetes": dict(server.new_namespace().settings)}
    with pair:
        trials = Trials(pair)
        with trials.trial() as trial:
            fault = kill_node(pair, trial.primary)
            trial.wait_writes(fault)
            pair.start_stopped()
            assert pair.wait_healthy() == trial.standbys[0]
        with trials.trial() as trial:
            with server.frozen():
                until(
                    "the primary misses its DCS",
                    lambda: (found := pair.status(trial.primary)) and not found["dcs"]["ok"],
                )
                trial.wait_writes(time.monotonic())
            assert not trial.not_acknowledged(), "the primary keeps accepting writes"
            assert pair.wait_healthy() == trial.primary

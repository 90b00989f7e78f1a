"""The lab report's two nodes with Kubernetes' API server as their DCS: a failover and an outage."""

import time
from contextlib import closing
from pathlib import Path

import pytest
import yaml

from tests.cluster.faults import kill_node
from tests.cluster.pair import Pair
from tests.cluster.processes import wait_for
from tests.cluster.trial import Keeper
from tests.conformance import kubernetes_servers

pytestmark = pytest.mark.needs(*kubernetes_servers.NEEDS, "haproxy")


def test_a_failover_then_an_outage_of_the_api_server(bin_dir: Path) -> None:
    server = kubernetes_servers.shared()

    def make() -> Pair:
        pair = Pair(bin_dir)
        pair.use_dcs(server, yaml.safe_dump({"kubernetes": dict(server.new_namespace().settings)}))
        return pair

    with closing(Keeper(make)) as keeper:
        with keeper.trials().trial() as trial:
            pair = trial.cluster
            fault = kill_node(pair, trial.primary)
            trial.wait_writes(fault)
            print(f"nothing was acknowledged for {trial.outage(fault).gap:.2f} s")
            pair.start_stopped()
            assert pair.wait_healthy() == trial.standbys[0]
        with keeper.trials().trial() as trial:
            with server.frozen():
                wait_for(
                    "the primary misses its DCS",
                    lambda: (found := pair.status(trial.primary)) and not found["dcs"]["ok"],
                    timeout=30.0,
                )
                trial.wait_writes(time.monotonic())
            assert not trial.not_acknowledged(), "the primary keeps accepting writes"
            assert pair.wait_healthy() == trial.primary

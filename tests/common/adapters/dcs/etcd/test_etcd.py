"""Tests a failover, a DCS outage and DCS data loss with the lab report's two nodes on a real
etcd."""

import time
from functools import partial

import pytest

from tests.rigs.cluster.command import run_cli
from tests.rigs.cluster.faults import kill_node, longer_than_the_lease
from tests.rigs.cluster.pair import Pair
from tests.rigs.cluster.trial import Trials
from tests.rigs.ports import free_port

pytestmark = pytest.mark.needs("etcd", "haproxy")

CLUSTER = partial(Pair, dcs="etcd")


def test_the_primary_killed(trials: Trials[Pair]) -> None:
    with trials.trial() as trial:
        pair = trial.cluster
        fault = kill_node(pair, trial.primary)
        trial.wait_writes(fault)
        pair.start_stopped()
        assert pair.wait_healthy() == trial.standbys[0]


def test_etcd_frozen_then_empty_under_a_running_cluster(trials: Trials[Pair]) -> None:
    with trials.trial() as trial:
        pair = trial.cluster
        with pair.dcs_server.frozen():
            time.sleep(longer_than_the_lease())
        pair.dcs_server.kill()
        pair.dcs_server.wipe()
        pair.dcs_server.start()
        pair.dcs_server.wait_ready()
        pair.events.wait_named("dcs_restored", trial.mark)
        trial.wait_writes(time.monotonic())
        assert not trial.not_acknowledged(), "the primary keeps accepting writes"
        assert pair.wait_healthy() == trial.primary


def test_commands_find_the_members_in_etcd(trials: Trials[Pair]) -> None:
    with trials.trial() as trial:
        pair, (name, *_) = trial.cluster, trial.cluster.members
        # As from another machine: no agent is where this file says.
        text, own = pair.file(name).read_text(), pair.members[name].api_url.removeprefix("http://")
        file = pair.base / "operator.yml"
        file.write_text(text.replace(own, f"127.0.0.1:{free_port()}").replace(name, "operator"))
        for command in ("list", "why"):
            output = run_cli(command, "-c", str(file))
            assert output.code == 0, output.message
            assert all(member in output.out for member in pair.members)

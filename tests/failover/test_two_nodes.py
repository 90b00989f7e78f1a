"""Tests failures in a real cluster of two nodes, where commits wait for the only standby until it
is no longer synchronous."""

import time
from functools import partial

import pytest

from pgregent.common.adapters.faults import frozen
from tests.rigs.cluster.cluster import Cluster
from tests.rigs.cluster.faults import TERM, kill_node, kill_postgres, some
from tests.rigs.cluster.processes import send
from tests.rigs.cluster.trial import Trials

pytestmark = pytest.mark.postgresql(18)

CLUSTER = partial(Cluster, nodes=2)


def test_writes_go_on_without_the_killed_standby(trials: Trials) -> None:
    with trials.trial() as trial:
        # Writes must go on without the standby, which `up` would bring back at once.
        with frozen({trial.cluster.up_pid}):
            trial.wait_writes(kill_node(trial.cluster, trial.standbys[0]))
        assert trial.cluster.wait_healthy() == trial.primary


def test_writes_go_on_without_the_frozen_standby(trials: Trials) -> None:
    with trials.trial() as trial:
        with frozen(trial.cluster.all_processes_of(trial.standbys[0])) as fault:
            trial.wait_writes(fault)
        assert trial.cluster.wait_healthy() == trial.primary
        assert trial.events("rule")


def test_no_write_fails_when_the_standby_is_shut_down(trials: Trials) -> None:
    with trials.trial() as trial:
        agent = some(trial.cluster.node(trial.standbys[0]).agent, "agent")
        with frozen({trial.cluster.up_pid}):
            send([agent], TERM)
            trial.cluster.wait_gone({agent})
            trial.wait_writes(time.monotonic())
        assert not trial.not_acknowledged()
        assert trial.cluster.wait_healthy() == trial.primary


def test_the_standby_takes_over_from_a_killed_primary(trials: Trials) -> None:
    with trials.trial() as trial:
        fault = kill_postgres(trial.cluster, trial.primary)
        trial.wait_writes(fault)
        assert trial.cluster.wait_healthy() != trial.primary

"""Tests a real cluster in which a standby fails, or the primary fails while a standby is down."""

import time

import pytest

from pgregent.common.adapters.faults import frozen
from tests.rigs.cluster.faults import TERM, kill_node, kill_postgres, longer_than_the_lease, some
from tests.rigs.cluster.processes import send
from tests.rigs.cluster.trial import Trial, Trials

pytestmark = pytest.mark.postgresql(17)


def assert_followed(trial: Trial, standby: str) -> None:
    """It came back with the data that it had, and nobody was elected meanwhile."""
    assert set(trial.rejoined(standby)) <= {"follow"}
    assert not trial.events("set_aside")
    assert not trial.not_acknowledged()
    assert not trial.events("primary")


def test_writes_go_on_without_a_killed_standby(trials: Trials) -> None:
    with trials.trial() as trial:
        cluster, standby = trial.cluster, trial.standbys[0]
        # Writes must go on without the standby, which `up` would bring back at once.
        with frozen({cluster.up_pid}):
            trial.wait_writes(kill_node(cluster, standby))
        assert cluster.wait_healthy() == trial.primary
        assert_followed(trial, standby)


def test_a_standby_whose_postgresql_is_killed_follows_again(trials: Trials) -> None:
    with trials.trial() as trial:
        cluster, standby = trial.cluster, trial.standbys[1]
        trial.wait_writes(kill_postgres(cluster, standby))
        assert cluster.wait_healthy() == trial.primary
        assert_followed(trial, standby)


@pytest.mark.exhaustive
def test_writes_go_on_without_a_frozen_standby(trials: Trials) -> None:
    with trials.trial() as trial:
        cluster = trial.cluster
        with frozen(cluster.all_processes_of(trial.standbys[0])) as fault:
            trial.wait_writes(fault + longer_than_the_lease())
        assert cluster.wait_healthy() == trial.primary
        assert not trial.events("primary")


def test_the_primary_is_killed_while_a_standby_is_away(trials: Trials) -> None:
    with trials.trial() as trial:
        cluster, away = trial.cluster, trial.standbys[0]
        agent = some(cluster.node(away).agent, "agent")
        # `up` would bring the standby back at once: it is to stay away for a while.
        with frozen({cluster.up_pid}):
            send([agent], TERM)
            cluster.wait_gone({agent} | cluster.postgres_processes(away))
            trial.wait_writes(time.monotonic())
            fault = kill_postgres(cluster, trial.primary)
            trial.wait_writes(fault)
        cluster.wait_healthy()
        assert trial.events("rule"), "the standby was removed from the synchronous standbys"

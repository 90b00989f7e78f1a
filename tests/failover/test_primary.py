"""Tests a real cluster whose primary is killed, freezes, loses its agent, shuts down, or is killed
together with its successor."""

import time

import pytest

from pgregent.common.adapters.faults import frozen, kill_at_once
from tests.rigs.cluster.faults import (
    KILL,
    TERM,
    HeldSession,
    diverge,
    kill_node,
    lose_wal,
    some,
    wait_new_agent,
)
from tests.rigs.cluster.processes import alive, send
from tests.rigs.cluster.trial import Trials
from tests.rigs.waiting import until

pytestmark = pytest.mark.postgresql(18)


def test_the_whole_node_is_killed(trials: Trials) -> None:
    with trials.trial() as trial:
        fault = kill_node(trial.cluster, trial.primary)
        trial.wait_writes(fault)
        assert trial.cluster.wait_healthy() != trial.primary
        assert trial.rejoined(trial.primary)[-1:] in (["follow"], ["rewind"])


def test_a_killed_agent_is_replaced_and_no_session_ends(trials: Trials) -> None:
    with trials.trial() as trial:
        cluster, before = trial.cluster, trial.cluster.node(trial.primary)
        agent, direct = some(before.agent, "agent"), cluster.direct(trial.primary)
        with HeldSession(cluster.dsn) as entry, HeldSession(direct) as own:
            kill_at_once([agent])
            wait_new_agent(cluster, trial.primary, agent)
            assert cluster.wait_healthy() == trial.primary
            assert entry.intact()
            assert own.intact()
        after = cluster.node(trial.primary)
        assert (after.guard, after.postmaster) == (before.guard, before.postmaster)
        assert not trial.not_acknowledged(), "no session is cut"


def test_postgresql_ends_with_its_guard(trials: Trials) -> None:
    with trials.trial() as trial:
        cluster = trial.cluster
        guard = some(cluster.node(trial.primary).guard, "guard")
        server = cluster.postgres_processes(trial.primary)
        fault = kill_at_once([guard])
        cluster.wait_gone(server)
        trial.wait_writes(fault)
        cluster.wait_healthy()
        new = some(cluster.node(trial.primary).guard, "guard")
        assert new != guard
        assert cluster.postmaster(trial.primary) not in server


def test_postgresql_without_agent_and_guard_acknowledges_nothing_after_a_failover(
    trials: Trials,
) -> None:
    with trials.trial() as trial:
        cluster, node = trial.cluster, trial.cluster.node(trial.primary)
        orphan = cluster.postmaster(trial.primary)
        # `up` would bring the agent back at once: the orphan is to be alone for a while.
        with frozen({cluster.up_pid}):
            fault = kill_at_once([some(node.agent, "agent"), some(node.guard, "guard")])
            assert alive(orphan), "the fault is to leave PostgreSQL alive"
            trial.wait_writes(fault)
            assert cluster.writable(trial.standbys), "there is a successor"
            moment = time.monotonic()
            trial.wait_writes(moment, count=200)
            orphans = [a for a in trial.history if a.path == trial.primary and a.start > moment]
            assert not [a for a in orphans if a.outcome == "ok"]
        cluster.wait_gone({orphan})
        cluster.wait_healthy()
        assert not alive(orphan)
        assert trial.rejoined(trial.primary)[-1:] in (["follow"], ["rewind"])


def test_a_node_that_is_frozen_until_its_connections_end_rejoins(trials: Trials) -> None:
    with trials.trial() as trial:
        cluster = trial.cluster
        pids = cluster.all_processes_of(trial.primary)
        with frozen(pids) as fault:
            trial.wait_writes(fault)
            # Longer than agents keep a silent connection: 10 s. It is the length of the fault, and
            # not a wait for anything.
            time.sleep(max(0.0, fault + 12 - time.monotonic()))
        assert cluster.wait_healthy() != trial.primary
        assert trial.rejoined(trial.primary)[-1:] in (["follow"], ["rewind"])


@pytest.mark.every_version
@pytest.mark.rotates("bin_dir")
def test_an_agent_that_is_shut_down_hands_over(trials: Trials) -> None:
    with trials.trial() as trial:
        cluster = trial.cluster
        agent = some(cluster.node(trial.primary).agent, "agent")
        fault = time.monotonic()
        send([agent], TERM)
        cluster.wait_gone({agent})
        trial.wait_writes(fault)
        assert cluster.wait_healthy() != trial.primary
        assert trial.rejoined(trial.primary) == ["follow"], "a planned handover needs no rewind"
        assert not trial.events("set_aside")


def test_agent_restart_ends_no_session(trials: Trials) -> None:
    with trials.trial() as trial:
        cluster, before = trial.cluster, trial.cluster.node(trial.primary)
        with HeldSession(cluster.dsn) as entry, HeldSession(cluster.direct(trial.primary)) as own:
            done = cluster.cli("agent-restart", trial.primary)
            assert done.code == 0, done.message
            wait_new_agent(cluster, trial.primary, some(before.agent, "agent"))
            assert cluster.wait_healthy() == trial.primary
            assert entry.intact()
            assert own.intact()
        assert cluster.node(trial.primary).postmaster == before.postmaster
        assert not trial.not_acknowledged(), "no session is cut"


def test_the_successor_is_killed_as_soon_as_it_is_promoted(trials: Trials) -> None:
    with trials.trial() as trial:
        cluster = trial.cluster
        pids = {name: cluster.all_processes_of(name) for name in cluster.members}
        # `up` would bring the first primary back, perhaps before the second fault.
        with frozen({cluster.up_pid}):
            kill_at_once(sorted(pids[trial.primary]))
            (new,) = until("a successor", lambda: cluster.writable(trial.standbys), every=0.01)
            second = kill_at_once(sorted(pids[new] | cluster.postgres_processes(new)))
        trial.wait_writes(second)


@pytest.mark.parametrize("lost", ["WAL since the common checkpoint", "all of its WAL"])
@pytest.mark.postgresql(15)
def test_a_primary_that_cannot_be_rewound_is_cloned(trials: Trials, lost: str) -> None:
    recoverable = lost != "all of its WAL"
    with trials.trial() as trial:
        cluster, data_dir = trial.cluster, trial.cluster.members[trial.primary].data_dir
        agent = some(cluster.node(trial.primary).agent, "agent")
        with frozen({agent}):
            diverge(cluster, trial.primary, checkpoint=recoverable)
            assert lose_wal(cluster, trial.primary, keep_recovery=recoverable)
            send([agent], KILL)
        trial.wait_rejoined(trial.primary, "clone")
        # A standby that is stuck on what it was rewound to is cloned after a minute.
        assert cluster.wait_healthy(timeout=150) != trial.primary
        (event, *_) = trial.events("set_aside", member=trial.primary)
        assert event.body["bytes"] > 0
        assert event.body["path"] != str(data_dir)

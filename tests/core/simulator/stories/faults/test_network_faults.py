"""Tests in the simulator which network faults a cluster tolerates with Patroni's default timers,
and what longer faults cost."""

from dataclasses import replace

import pytest

from pgregent.core.events import ResetDamping
from pgregent.core.failover.damping import is_damped
from pgregent.core.timing import steady_interval
from tests.core.simulator.stories.failover.accepted_loss_helpers import ask
from tests.core.simulator.stories.failover.asynchronous_helpers import settle_on, state_of
from tests.core.simulator.stories.faults.network_faults_helpers import (
    cluster,
    failover_time,
    is_unharmed,
    modes,
    sizes,
)
from tests.rigs.sim.story import Story


@sizes
@pytest.mark.parametrize("seconds", [2.0, 9.0, 15.0, 19.9])
@pytest.mark.parametrize("short_lease", [True, False])
def test_an_asynchronous_primary_rides_out_a_cut(
    members: int, seconds: float, short_lease: bool
) -> None:
    story = cluster(members)
    settle_on(story, short_lease=short_lease)
    story.run(2.0)
    server = story["n1"].server
    story.isolate("n1")
    story.run(seconds)
    assert story.is_suspended("n1") == (seconds > 10.0)
    story.heal()
    story.acknowledges("n1", within=0.5 if seconds > 10.0 else 0.1)
    assert is_unharmed(story, server), story.transcript()
    if short_lease and seconds < 16.0:
        story.silent("election")


def test_a_primary_that_returns_late_without_the_dcs_is_asked_for_its_wal() -> None:
    """Without the short lease, the election has begun long before."""
    story = cluster(3)
    settle_on(story, short_lease=False)
    story.run(2.0)
    story.isolate("n1")
    story.run(19.0)
    story.heal()
    story.isolate("n1", "dcs")
    failover_time(story)
    assert not story.register.terms[-1].lossy


@pytest.mark.parametrize(("lost", "survivor"), [("n2", "n3"), ("n3", "n2")])
def test_a_voter_that_dies_during_the_lease_is_not_elected(lost: str, survivor: str) -> None:
    """Its election would make the survivor wait for a second lease."""
    story = cluster(3)
    settle_on(story, short_lease=False)
    story.run(2.0)
    story["n1"].kill(silently=True)
    story.run(5.0)
    story[lost].kill(silently=True)
    story.until("an election", lambda: story.register.term == 2, 40.0)
    assert story.register.primary.name == survivor


@sizes
@pytest.mark.parametrize("silently", [True, False])
def test_a_dead_host_is_replaced_soon_after_the_tolerance(members: int, silently: bool) -> None:
    story = cluster(members)
    story["n1"].kill(silently=silently)
    assert 20.5 < failover_time(story) < 21.5


@pytest.mark.parametrize("timeout", [1.3, 4.0, 45.0])
def test_one_setting_chooses_the_tolerance(timeout: float) -> None:
    story = cluster(3, primary_silence_timeout=timeout)
    story.isolate("n1")
    story.run(timeout - 0.2)
    assert story.register.term == 1
    assert failover_time(story) < 0.5 + steady_interval(story["n1"].settings)


@pytest.mark.parametrize("after", [8.0, 15.0])
def test_a_stall_of_the_standby_does_not_delay_the_failover(after: float) -> None:
    story = cluster(2)
    story["n1"].kill(silently=True)
    story.run(after)
    story["n2"].freeze()
    story.run(1.0)
    story["n2"].thaw()
    assert after + 1.0 + failover_time(story) < 21.5


def test_an_accepted_loss_waits_until_the_old_primary_is_suspended() -> None:
    story = cluster(2, ttl=60, retry_timeout=20)
    story.isolate("n1")
    story.run(6.2)
    assert ask(story, "n2") == ""
    story.until("n2 serves", lambda: story.serves("n2"), 50.0)
    assert story.is_suspended("n1")


@modes
def test_a_suspended_primary_stops_on_request(mode: str) -> None:
    story = cluster(3, mode)
    story.isolate("n1")
    story.until("n1 is suspended", lambda: story.is_suspended("n1"), 30.0)
    story["n1"].leave()
    story.until("the agent exits", lambda: story["n1"].agent is None, 7.0)


def test_a_restart_of_the_agent_does_not_resume_an_isolated_primary() -> None:
    story = cluster(3)
    story.isolate("n1")
    story.run(11.0)
    story["n1"].restart_agent(after=1.0)
    story.run(1.0)
    assert story.is_suspended("n1")


def test_a_crash_of_postgres_is_not_waited_for() -> None:
    story = cluster(3)
    story["n1"].kill_server()
    assert failover_time(story) < 1.0
    assert not story.register.terms[-1].lossy


def test_the_standbys_receive_all_that_a_primary_without_agent_acknowledges() -> None:
    story = cluster(3)
    story["n1"].agent.proc.frozen += 1
    story.until("an election", lambda: story.register.electing, 30.0)
    assert story.is_suspended("n1")
    assert failover_time(story) < 2.0


def test_a_replaced_primary_that_stays_cut_off_ends_its_sessions_after_ttl() -> None:
    story = cluster(3)
    story.isolate("n1")
    assert 29.0 < story.until("n1 is killed", lambda: story["n1"].server is None, 40.0) < 30.5


def test_wal_of_a_nofailover_standby_is_fetched_after_a_long_election() -> None:
    story = cluster(3)
    state_of(story, "n3").settings = replace(story["n3"].settings, nofailover=True)
    story.block("sql", "n1", "n2")
    story.run(1.0)
    story["n1"].kill()
    end = story["n3"].disk.end
    assert story["n2"].disk.end < end
    failover_time(story)
    assert story.register.terms[-1].start >= end, story.transcript()


def test_a_minority_that_takes_the_dcs_along_does_not_stop_the_primary() -> None:
    story = cluster(3)
    server = story["n1"].server
    story.isolate("n3")
    story.dcs.away = True
    for _ in range(15):
        story.run(1.0)
        story.acknowledges("n1", within=0.1)
    story.heal()
    assert is_unharmed(story, server), story.transcript()


@sizes
@modes
@pytest.mark.parametrize("seconds", [2.0, 5.0, 19.0, 25.0])
@pytest.mark.parametrize("last", ["n1", "n2"])
def test_sessions_survive_a_blackout(members: int, mode: str, seconds: float, last: str) -> None:
    """The connections of `last` return half a second after the others."""
    story = cluster(members, mode)
    server, before = story["n1"].server, story.register.seq
    for name in story.cluster.nodes:
        story.isolate(name)
    story.run(seconds)
    story.heal()
    story.isolate(last)
    story.run(0.5)
    story.heal()
    assert is_unharmed(story, server), story.transcript()
    assert mode == "off" or story.register.seq == before, story.transcript()


def flap(story: Story, times: int) -> None:
    for _ in range(times):
        story.isolate(story.register.primary.name)
        story.run(3.0)
        story.heal()
        story.well()
        story.run(6.0)


@sizes
@modes
def test_a_flapping_link_causes_two_failovers(members: int, mode: str) -> None:
    story = cluster(members, mode, failover_damping_period=40, primary_silence_timeout=1.3)
    flap(story, 8)
    assert story.register.term == 3
    assert all(is_damped(state_of(story, name)) for name in story.cluster.nodes)
    story.run(40.0)
    assert not any(is_damped(state_of(story, name)) for name in story.cluster.nodes)
    flap(story, 1)
    assert story.register.term == 4


@pytest.mark.parametrize(("fault", "seconds"), [("server", 0), ("node", 0), ("power", 20)])
def test_only_silence_is_damped(fault: str, seconds: float) -> None:
    story = cluster(3, "on")
    flap(story, 2)
    old = story[story.register.primary.name]
    old.kill_server() if fault == "server" else old.kill(silently=fault == "power")
    assert seconds < failover_time(story, old.name) < seconds + 1.5


@pytest.mark.parametrize("timeout", [None, 1.3, 12.0])
def test_a_damped_asynchronous_failover_needs_no_second_lease(timeout: float | None) -> None:
    story = cluster(3, primary_silence_timeout=timeout)
    for name in story.cluster.nodes:
        state_of(story, name).network.damped_until = float("inf")
    story["n1"].kill(silently=True)
    assert 20.5 < failover_time(story) < 21.5


def test_a_drill_ends_the_damping_of_its_own_failovers() -> None:
    story = cluster(3, "on")
    flap(story, 2)
    for node in story.cluster.nodes.values():
        node.agent.post(ResetDamping(story.register.term))
    flap(story, 1)
    assert story.register.term == 4


def test_crashes_do_not_begin_the_damping() -> None:
    story = cluster(3, "on")
    for _ in range(2):
        story[story.register.primary.name].kill_server()
        story.run(1.0)
        story.well()
    assert story.register.term == 3
    assert not is_damped(state_of(story, "n1"))


def test_a_new_primary_waits_for_a_standby_that_is_slow_to_connect() -> None:
    story = cluster(3, "on")
    story.block("sql", "n2", "n3")
    story["n1"].kill()
    story.run(3.5)
    assert all(sync_set.k for sync_set in story.register.sync_sets)
    story.heal()
    failover_time(story)
    assert story.register.sync_set.k == 1


def test_commits_do_not_wait_for_a_returning_standby_that_receives_nothing_yet() -> None:
    """Its agent reconnects at once, but its walsender only at TCP's next retransmission."""
    story = cluster(2, "on")
    story.isolate("n2")
    story.until("n2 is removed", lambda: story.register.sync_set.k == 0, 5.0)
    story.heal()
    story.block("sql", "n1", "n2")
    for _ in range(4):
        story.run(0.5)
        story.acknowledges("n1", within=0.1)
    story.heal()
    story.until("n2 is added", lambda: story.register.sync_set.k == 1, 5.0)


def test_an_agent_does_not_blame_its_server_for_a_freeze_of_their_host() -> None:
    """Its first heartbeat would let a standby that has yet to receive it begin an election."""
    story = cluster(3)
    story["n1"].freeze()
    story.run(5.0)
    story["n1"].thaw()
    story.run(1.0)
    story.silent("suspect", "election")

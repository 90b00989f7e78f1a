"""Tests in the simulator what happens to a server and its role when its agent dies, restarts or
shuts down."""

import pytest

from pgregent.core.effects import WriteRegister
from pgregent.core.failover.election import with_election
from pgregent.core.types.observation import PgState
from tests.rigs.sim.story import Story


def test_primarys_agent_dies_and_comes_back() -> None:
    story = Story()
    server = story["n1"].server
    story["n1"].kill_agent()
    story.run(1.0)
    story.acknowledges("n1")
    story["n1"].start_agent()
    story.primary_is("n1", within=2.0)
    story.well()
    assert story["n1"].server is server
    story.silent("election")


def test_primarys_agent_stays_dead() -> None:
    """After the lease the guard stops the server, and the others have elected by then."""
    story = Story(lease=2.0)
    story["n1"].kill_agent()
    story.until("another serves", lambda: story.serves("n2") or story.serves("n3"), 6.0)
    story.until("the guard stops n1", lambda: story["n1"].server is None, 3.0)
    story["n1"].start_agent()
    story.well()


def test_every_agent_dies() -> None:
    story = Story()
    servers = [story[n].server for n in ("n1", "n2", "n3")]
    for name in ("n1", "n2", "n3"):
        story[name].kill_agent()
    story.run(1.0)
    for name in ("n1", "n2", "n3"):
        story[name].start_agent()
    story.well()
    assert [story[n].server for n in ("n1", "n2", "n3")] == servers
    assert story.register.term == 1


def test_agent_dies_after_it_has_voted() -> None:
    """The seal is on disk, so the restarted agent does not follow the old primary."""
    story = Story()
    story["n1"].freeze()
    story.until("an election begins", lambda: story.register.electing, 3.0)
    story["n3"].kill_agent()
    story["n2"].kill_agent()
    story["n1"].thaw()
    story["n2"].start_agent()
    story["n3"].start_agent()
    story.well()


def test_primary_switches_over_at_shutdown() -> None:
    story = Story()
    story["n1"].leave()
    story.until("n1 is gone", lambda: story["n1"].agent is None, 5.0)
    story.primary_is(story.register.primary.name, within=2.0)
    story.checker.ways.clear()
    story["n1"].start_agent()
    story.well()
    assert story.register.term == 2
    assert not story.checker.ways & {"rewind", "clone"}
    story.silent("election")


def test_primary_shuts_down_without_a_candidate() -> None:
    story = Story(1)
    story["n1"].leave()
    story.until("n1 is gone", lambda: story["n1"].agent is None, 5.0)
    story["n1"].start_agent()
    story.well()
    assert story.register.term == 1


def test_standby_shuts_down_after_its_removal_from_the_sync_set() -> None:
    story = Story()
    story["n3"].leave()
    story.until("n3 is gone", lambda: story["n3"].agent is None, 5.0)
    assert story.rule() == "ANY 1 (n2)"
    story["n3"].start_agent()
    story.well()
    story.silent("election")


def test_all_members_shut_down_and_restart() -> None:
    story = Story()
    for name in ("n1", "n2", "n3"):
        story[name].leave(whole_cluster=True)
    story.until("all are gone", lambda: not any(n.agent for n in story.cluster.nodes.values()), 9.0)
    for name in ("n1", "n2", "n3"):
        story[name].start_agent()
    story.well()
    assert (story.register.term, story.cluster.primary.name) == (1, "n1")


def test_healthy_primary_cancels_the_election() -> None:
    """Two elections get no votes. The primary cancels each after a new acknowledged barrier."""
    story = Story()
    for _ in range(2):
        agents = [a for n in ("n2", "n3") if (a := story[n].agent) is not None]
        for agent in agents:
            agent.proc.frozen += 1
        begun = with_election(story.register, "a member suspects n1")
        assert story.dcs.apply(WriteRegister(story.register.seq, begun))
        story.until("n1 takes it back", lambda: not story.register.electing, 3.0)
        for agent in agents:
            story.world.thaw(agent.proc)
        story.well()
    assert story.register.term == 1


@pytest.mark.parametrize("seed", range(1, 6))
def test_guard_has_a_deadline_when_a_promotion_was_cut_short(seed: int) -> None:
    """The node dies after the promotion request and comes back; then its agent dies."""
    story = Story(seed=seed, lease=1.0)
    story["n1"].kill()

    def promoting() -> str:
        agents = {n: story[n].agent for n in ("n2", "n3")}
        return next((n for n, a in agents.items() if a and a.state.durable.promoting), "")

    story.until("a member promotes", lambda: bool(promoting()), 10.0)
    winner = story[promoting()]
    winner.kill()
    story.run(0.3)
    winner.start_agent()
    story.cluster.run(
        5.0, lambda: winner.server is not None and winner.server.state is PgState.PRIMARY
    )
    story.run(0.03)
    if winner.server is not None and winner.server.state is PgState.PRIMARY:
        winner.kill_agent()
        story.until("the guard stops it", lambda: winner.server is None, 4.0)


@pytest.mark.parametrize("nodes", [1, 2, 3, 5])
def test_primarys_agent_is_restarted_on_a_busy_machine(nodes: int) -> None:
    """The next agent starts long after the lease would have expired, and no failover begins."""
    story = Story(nodes)
    server = story["n1"].server
    story["n1"].restart_agent(after=25.0)
    story.run(20.0)
    assert story["n1"].agent is None
    story.acknowledges("n1")
    story.primary_is("n1", within=10.0)
    story.well()
    assert story["n1"].server is server
    story.silent("suspect", "election")
    assert story.register.term == 1


def test_a_restarted_agent_appears_in_the_dcs_before_it_connects() -> None:
    """The agent writes its DCS key before its peer connections are open."""
    story = Story()
    story["n1"].restart_agent(after=10.0)
    story.run(8.0)
    for other in ("n2", "n3"):
        story.block("peers", "n1", other)
    story.until("the next agent runs", lambda: story["n1"].agent is not None, 5.0)
    story.run(2.0)
    story.heal()
    story.well()
    story.silent("suspect", "election")


def test_a_server_crash_during_an_agent_restart_fails_over_at_once() -> None:
    story = Story()
    story["n1"].restart_agent(after=25.0)
    story.run(10.0)
    story["n1"].kill_server()
    story.until("another serves", lambda: story.serves("n2") or story.serves("n3"), 1.0)
    story.well()


def test_a_host_crash_during_an_agent_restart_fails_over() -> None:
    story = Story()
    story["n1"].restart_agent(after=25.0)
    story.run(10.0)
    story["n1"].kill(silently=True)
    story.until("another serves", lambda: story.serves("n2") or story.serves("n3"), 7.0)
    story.well()


def test_the_wait_for_a_restarting_agent_times_out() -> None:
    story = Story()
    story["n1"].restart_agent(after=1000.0)
    story.until("the guard stops n1", lambda: story["n1"].server is None, 32.0)
    story.until("another serves", lambda: story.serves("n2") or story.serves("n3"), 2.0)


def test_an_unconfirmed_agent_restart_extends_no_deadline() -> None:
    """Cut off, the primary serves no longer than with its agent dead."""
    story = Story()
    story.isolate("n1")
    story["n1"].restart_agent(after=25.0)
    story.until("the guard stops n1", lambda: story["n1"].server is None, 5.5)


def test_a_single_primary_continues_after_a_slow_resume() -> None:
    """After a suspend, only the time without a reply since the resume counts."""
    story = Story(1)
    server = story["n1"].server
    assert server is not None
    story["n1"].freeze()
    story.run(20.0)
    server.hung = True
    story["n1"].thaw()
    story.run(2.0)
    server.hung = False
    story.well()
    assert story["n1"].server is server

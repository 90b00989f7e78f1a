"""Tests in the simulator that the core allows for two hazards: a promotion cannot be canceled, and
a restarted primary shows commits that no standby has."""

from dataclasses import replace

import pytest

from pgregent.core.effects import WriteRegister
from pgregent.core.failover.election import with_election
from pgregent.core.types.observation import PgState
from pgregent.core.types.register import NOBODY
from tests.rigs.sim.fake_postgres import Server
from tests.rigs.sim.story import Story


def _slow_promotion(story: Story) -> tuple[str, Server]:
    """Kill n1. Return the elected member, and its server with the promotion requested."""
    for name in ("n2", "n3"):
        server = story[name].server
        assert server is not None
        server.promotion_takes = (20.0, 20.0)
    story["n1"].kill()
    story.until("a member is elected", lambda: story.register.term == 2, 3.0)
    winner = story.register.primary.name
    server = story[winner].server
    assert server is not None
    story.until("its promotion is requested", lambda: server.promoting, 2.0)
    return winner, server


@pytest.mark.parametrize("agent_dies", [False, True])
def test_a_server_that_may_still_promote_is_stopped_before_it_votes(agent_dies: bool) -> None:
    story = Story()
    winner, server = _slow_promotion(story)
    (other,) = {"n2", "n3"} - {winner}
    story[other].freeze()  # Otherwise it would take over without the winner's vote.
    if agent_dies:
        story[winner].kill_agent()
        story[winner].start_agent()
    register = story.register
    assert story.dcs.apply(
        WriteRegister(register.seq, with_election(register, "it takes too long"))
    )

    def voted() -> bool:
        agent = story[winner].agent
        return agent is not None and agent.state.server.vote is not None

    story.until(f"{winner} votes", voted, 8.0)
    assert not server.alive, f"{winner} voted, and its server is about to promote"
    story[other].thaw()
    story["n1"].start_agent()
    story.well(60)


def test_a_server_that_may_still_promote_follows_no_primary() -> None:
    story = Story(lease=60.0)
    winner, server = _slow_promotion(story)
    story.isolate(winner, "peers", "dcs")
    story["n1"].start_agent()
    register = story.register
    assert story.dcs.apply(
        WriteRegister(register.seq, with_election(register, "it takes too long"))
    )
    story.until("another member is elected", lambda: story.register.term == 3, 10.0)
    # So nobody tells it of the election any more.
    story.run(1.0)
    assert server.alive and server.state is PgState.STANDBY
    story.heal()
    story.until("it is stopped", lambda: not server.alive, 1.0)
    story.well(60)


def test_a_superseded_primary_is_stopped_before_its_lease_expires() -> None:
    story = Story(lease=60.0)
    story.isolate("n1")
    register = story.register
    assert story.dcs.apply(WriteRegister(register.seq, with_election(register, "it is cut off")))
    story.until("one serves", lambda: story.serves("n2") or story.serves("n3"), 5.0)
    server = story["n1"].server
    assert server is not None and server.alive
    story.heal()
    story.until("n1 is stopped", lambda: not server.alive, 3.0)
    story.well(60)


def test_a_switchover_requires_a_candidate_with_all_wal() -> None:
    """n2 gets no WAL; n3, which alone has n1's last commits, dies as n1 shuts down."""
    story = Story()
    story.block("sql", "n1", "n2")
    story["n2"].kill_server()
    story.run(3.0)
    story.acknowledges("n1")
    story.cluster.checkpoint_seconds = (0.01, 0.01)  # Too short for n2 to leave the set.
    server = story["n1"].server
    assert server is not None
    story["n1"].leave()
    story.until("n1 shuts down", lambda: server.stopping, 10.0)
    story["n3"].kill()
    story.run(10.0)
    assert not story.serves("n2")
    story.heal()
    for name in ("n1", "n3"):
        story[name].start_agent()
    story.well(60)


def test_commits_visible_after_a_crash_are_not_served_before_they_are_replicated() -> None:
    """n1's last commits were never acknowledged; in the end they are nowhere."""
    story = Story()
    story.block("sql", "n1", "n2")
    story.block("sql", "n1", "n3")
    story.run(1.0)
    for name in ("n1", "n2", "n3"):
        story[name].kill()
    story["n1"].start_agent()

    def runs() -> bool:
        server = story["n1"].server
        return server is not None and server.state is PgState.PRIMARY

    story.until("n1 runs", runs, 6.0)
    # So it cannot shrink the sync set to itself, which would make them safe.
    story.dcs.away = True
    story.run(3.0)
    assert not story.serves("n1")
    story["n1"].kill()
    story.heal()
    story["n2"].start_agent()
    story["n3"].start_agent()
    story.until("one serves", lambda: story.serves("n2") or story.serves("n3"), 20.0)
    story["n1"].start_agent()
    story.well(60)


@pytest.mark.parametrize("seed", range(1, 6))
def test_a_primary_whose_timeline_is_not_its_term_acknowledges_nothing(seed: int) -> None:
    """The server is promoted manually just as it is elected, and gets the next free timeline
    number, which is not the term's."""
    story = Story(nodes=2, seed=seed)
    register = story.register
    burned = replace(register.terms[-1], term=5, primary=NOBODY, parent=0)
    skipped = replace(register, seq=register.seq + 1, terms=(*register.terms, burned))
    assert story.dcs.apply(WriteRegister(register.seq, skipped))
    story.run(1.0)
    server = story["n2"].server
    assert server is not None
    server.by_hand = server.disk.foreign = True
    server.promotion_takes = (0.0001, 0.0001)
    story["n1"].kill()
    story.until("the member is elected", lambda: story.register.term == 6, 3.0)
    assert server.state is PgState.STANDBY
    server.request_promotion()
    story.until("it is promoted", lambda: server.state is PgState.PRIMARY, 1.0)
    assert server.timeline == 2
    acked: list[bool] = []
    while server.alive:
        story.cluster.write("n2", lambda: acked.append(True))
        story.run(0.01)
    assert not acked
    story["n1"].start_agent()
    story.well(60)


def test_a_diverged_primary_is_rewound_only_after_the_barrier_and_as_a_new_incarnation() -> None:
    """Until the barrier, n1's WAL may be needed for another election. After the rewind, n1 no
    longer has all that its earlier incarnation had."""
    story = Story(suspect_after=3.0)
    before = story["n1"].store.incarnation
    story.isolate("n1", "sql")
    story.run(0.5)
    story["n1"].kill()
    story.block("sql", "n2", "n3")
    story.until("a member is elected", lambda: story.register.term == 2, 10.0)
    story.world.net.blocked -= {way for way in story.world.net.blocked if "n1" in way}
    story.checker.ways.clear()
    story["n1"].start_agent()
    story.run(5.0)
    assert len(story.register.sync_sets) > 1 and "rewind" not in story.checker.ways
    story.heal()
    story.well(60)
    assert "rewind" in story.checker.ways
    assert story["n1"].store.incarnation != before, "n1 counts as it did before the rewind"

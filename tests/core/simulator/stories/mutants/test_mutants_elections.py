"""Tests in the simulator that elections ignore invalid votes and voters, which would lose commits
if they counted."""

from collections.abc import Callable
from dataclasses import replace

import pytest

from pgregent.core.effects import WriteRegister
from pgregent.core.failover.election import with_election, with_election_cancelled, with_winner
from pgregent.core.state import State
from pgregent.core.types.durable import Stage
from pgregent.core.types.record import Vote
from pgregent.core.types.register import Incarnation, Position, SyncSet, Term
from tests.rigs.sim.story import Story

ALIVE = "is healthy and remains the primary"


def _all(story: Story, names: tuple[str, ...], know: Callable[[State], bool]) -> bool:
    agents = [story[name].agent for name in names]
    return all(agent is not None and know(agent.state) for agent in agents)


def _electing(state: State) -> bool:
    return state.register is not None and state.register.electing


def _begin_election(story: Story, why: str) -> None:
    assert story.dcs.apply(WriteRegister(story.register.seq, with_election(story.register, why)))


def _restore_backup(story: Story, name: str, records: int) -> None:
    """Recreate the machine from an old copy of the data, without the agent's saved state."""
    node = story[name]
    node.kill()
    node.disk.log = node.disk.log[:records]
    node.disk.standby = True  # With a backup_label, it is not told from a standby's.
    node.store = node.stranger()


@pytest.mark.parametrize("name", ["n1", "n2"])
def test_a_member_recreated_from_a_backup_does_not_count(name: str) -> None:
    """It counts neither as the writer nor as a member of the sync set, despite its name."""
    story = Story(2)
    backup = len(story[name].disk.log)
    story.run(2.0)
    story.acknowledges("n1")
    for each in ("n1", "n2"):
        story[each].kill()
    _restore_backup(story, name, backup)
    story[name].start_agent()
    story.run(15.0)
    assert not story.serves(name)
    assert story.register.term == 1
    story["n1" if name == "n2" else "n2"].start_agent()
    story.until("one serves", lambda: story.serves("n1") or story.serves("n2"), 30.0)
    story.well(60)


def _promote_manually_and_kill(story: Story, name: str) -> None:
    node = story[name]
    assert node.server is not None
    node.kill_agent()
    node.server.by_hand = node.disk.foreign = True
    node.server.request_promotion()
    story.until("it runs on timeline 2", lambda: node.disk.position.timeline == 2, 2.0)
    node.kill()
    story.acknowledges("n1")


@pytest.mark.parametrize("seed", range(1, 9))
def test_a_member_promoted_manually_while_its_agent_was_down_does_not_vote(seed: int) -> None:
    """Its timeline has the number of term 2, for which n1 is elected but not yet promoted. n3 has
    the acknowledged commits."""
    story = Story(seed=seed)
    _promote_manually_and_kill(story, "n2")
    story["n1"].kill()
    before = story.register
    term = Term(term=2, primary=before.primary, parent=1, start=0)
    appointed = replace(before, term=2, terms=(*before.terms, term))
    assert story.dcs.apply(WriteRegister(before.seq, with_election(appointed, "it is dead")))
    story["n2"].start_agent()
    story.until("n2 is found out", lambda: story["n2"].store.stage is Stage.CLONE, 10.0)
    story.run(3.0)
    assert not any(story.serves(n) for n in ("n2", "n3"))
    story["n1"].start_agent()
    story.until("one serves", lambda: story.serves("n1") or story.serves("n3"), 20.0)
    story.well(60)


def test_a_manually_promoted_member_is_cloned_only_after_the_barrier() -> None:
    """Until then, the sync set of term 1 relies on the commits that n2 has confirmed."""
    story = Story(4, synchronous_node_count=2)
    _promote_manually_and_kill(story, "n2")
    story["n1"].kill()
    story.block("sql", "n3", "n4")
    story.until("a member is elected", lambda: story.register.term > 1, 10.0)
    story.checker.ways.clear()
    story["n2"].start_agent()
    story.until("n2 is found out", lambda: story["n2"].store.stage is Stage.CLONE, 10.0)
    story.run(5.0)
    assert len(story.register.sync_sets) > 1 and "clone" not in story.checker.ways
    story.heal()
    story["n1"].start_agent()
    story.well(60)


def test_a_manually_promoted_member_is_not_elected() -> None:
    """The server was promoted while no agent ran, then stopped and made a standby again, so it
    looks like any standby. Its timeline is the newest, but belongs to no elected primary. n3 has
    the acknowledged commits."""
    story = Story()
    _promote_manually_and_kill(story, "n2")
    story["n2"].disk.standby = True
    story["n1"].kill()
    _begin_election(story, "it is dead")
    story["n2"].start_agent()
    story.until("n2 votes", lambda: _all(story, ("n2",), lambda s: s.server.vote is not None), 10.0)
    story.run(3.0)
    assert not any(story.serves(n) for n in ("n2", "n3"))
    story["n1"].start_agent()
    story.until("one serves", lambda: story.serves("n1") or story.serves("n3"), 20.0)
    assert story.register.term == 3, "timeline 2 is on n2's disk"
    story.well(60)


@pytest.mark.parametrize("seed", range(1, 6))
def test_longer_wal_of_an_older_term_does_not_win(seed: int) -> None:
    """n1's WAL of term 1 is the longest; n2 and n3 acknowledged commits in term 2."""
    story = Story(seed=seed)
    server = story["n1"].server
    assert server is not None
    story.block("sql", "n1", "n2")
    story.block("sql", "n1", "n3")
    for _ in range(200):
        server.append()
    story["n1"].kill()
    story.until("a new primary serves", lambda: story.serves("n2") or story.serves("n3"), 3.0)
    story.heal()
    winner = story.cluster.primary.name
    other = "n3" if winner == "n2" else "n2"
    story.acknowledges(winner)
    assert story["n1"].disk.end > story[winner].disk.end
    story.block("sql", "n1", winner)
    story["n1"].start_agent()
    story[winner].kill()
    _begin_election(story, "it is dead")
    story.until("it is known", lambda: _all(story, (other,), _electing), 1.0)
    story.dcs.away = True
    story.run(5.0)
    story.dcs.away = False
    story.until("a member serves", lambda: story.serves(other) or story.serves("n1"), 20.0)
    story.heal()
    story[winner].start_agent()
    story.well(60)


def test_a_vote_is_kept_until_its_election_ends() -> None:
    """n3 has voted and is then cut off from n2; the DCS returns late, and n2 ends the election."""
    story = Story(lease=60.0)
    story.isolate("n1", "peers", "dcs")
    _begin_election(story, "they hear nothing of n1")
    story.until(
        "they know", lambda: _all(story, ("n2", "n3"), lambda s: s.server.vote is not None), 1.0
    )
    story.dcs.away = True
    story.run(0.2)
    story.block("peers", "n2", "n3")
    story.block("sql", "n1", "n2")
    story.run(15.0)
    story.never_acknowledges("n1", for_seconds=1.0)
    story.dcs.away = False
    story.until("one serves", lambda: story.serves("n2") or story.serves("n3"), 10.0)
    story.heal()
    story.well(60)


def test_a_standby_of_two_nodes_does_not_elect_on_silence_alone() -> None:
    """n2 gets no heartbeats or replies from n1, but n1 still writes heartbeats to the DCS."""
    story = Story(2)
    story.block("peers", "n1", "n2")
    server = story["n1"].server
    assert server is not None
    server.hung = True
    story.run(3.0)
    server.hung = False
    story.expect("n2 suspect")
    story.silent("election")
    story.heal()
    story.well()
    assert story.register.term == 1


def test_a_primary_cancels_one_election_per_acknowledged_barrier() -> None:
    """A primary that gets no more acknowledgments is therefore replaced in the end."""
    story = Story()
    for name in ("n2", "n3"):
        story.block("sql", "n1", name)
        story[name].kill_agent()
    _begin_election(story, "a false alarm")
    story.until("n1 takes it back", lambda: not story.register.electing, 3.0)
    assert story.register.term == 1
    _begin_election(story, "nothing is acknowledged")
    story.run(4.0)
    taken_back = [what for _, who, what in story.world.trace if who == "dcs" and ALIVE in what]
    assert len(taken_back) == 1, taken_back
    story.heal()
    for name in ("n2", "n3"):
        story[name].start_agent()
    story.well(60)


def test_a_primary_cancels_no_election_without_a_reply_from_its_server() -> None:
    story = Story()
    server = story["n1"].server
    assert server is not None
    server.hung = True
    _begin_election(story, "its postmaster is frozen")
    story.until("n1 is replaced", lambda: story.register.term == 2, 10.0)
    assert not any(ALIVE in what for _, _, what in story.world.trace)
    server.hung = False
    story.well(60)


def test_a_vote_counts_in_one_election_only() -> None:
    """n2 keeps n3's vote of an election that was cancelled; n3 confirms n1's commits since (only
    the agent of n1 is dead)."""
    story = Story(lease=60.0)
    story["n1"].kill_agent()
    _begin_election(story, "a false alarm")
    story.until("they know", lambda: _all(story, ("n2", "n3"), _electing), 1.0)
    story.dcs.away = True

    def has_the_vote(state: State) -> bool:
        record = state.peer("n3").record
        return record is not None and record.vote is not None

    story.until("n2 has n3's vote", lambda: _all(story, ("n2",), has_the_vote), 1.0)
    story.world.net.blocked.add(("peers", "n3", "n2"))
    story.block("dcs", "n3", "dcs")
    story.dcs.away = False
    register = story.register
    assert story.dcs.apply(
        WriteRegister(register.seq, with_election_cancelled(register, "n1 is alive"))
    )

    def follows(state: State) -> bool:
        return state.server.vote is None and state.postgres.streaming

    story.until("n3 follows", lambda: _all(story, ("n3",), follows), 5.0)
    story.block("peers", "n2", "n3")
    story.block("sql", "n1", "n2")
    story.run(0.2)
    _begin_election(story, "another one")
    # A read that n2 began while the DCS was away may have to time out first.
    story.until("n2 votes", lambda: _all(story, ("n2",), lambda s: s.server.vote is not None), 3.0)
    story.acknowledges("n1", within=3.0)
    story.run(3.0)
    assert story.register.term == 1, story.transcript()
    story.heal()
    story["n1"].start_agent()
    story.well(60)


def test_a_data_directory_under_repair_is_not_started_to_vote() -> None:
    """n1 dies in the middle of its rewind, and the next election begins."""
    story = Story()
    story.block("sql", "n1", "n2")
    story.block("sql", "n1", "n3")
    story.run(0.5)
    story["n1"].kill()
    story.until("a new primary serves", lambda: story.serves("n2") or story.serves("n3"), 3.0)
    # Not before: what n1 had sent would still arrive.
    story.heal()
    story["n1"].start_agent()
    story.until("n1 is being remade", lambda: not story["n1"].disk.usable, 20.0)
    story["n1"].kill_agent()
    starts = story["n1"].starts
    winner = story.cluster.primary.name
    story[winner].kill()
    story["n3" if winner == "n2" else "n2"].freeze()
    _begin_election(story, "it is dead")
    story["n1"].start_agent()
    story.until("n1 knows", lambda: _all(story, ("n1",), _electing), 3.0)
    story.run(5.0)
    assert story["n1"].starts == starts, "it was started"
    story["n3" if winner == "n2" else "n2"].thaw()
    story[winner].start_agent()
    story.well(90)


@pytest.mark.parametrize("how", ["SIGTERM", "SIGINT"])
def test_a_member_that_shuts_down_after_its_vote_is_not_elected(how: str) -> None:
    """Its machine may be removed next, and the next election would need it. The member that ends
    the election learns of the shutdown only from the DCS."""
    story = Story()
    story["n3"].freeze()
    story["n1"].kill()
    _begin_election(story, "n1 is dead, and n3 does not answer")

    def voted() -> bool:
        vote = story.dcs.members["n2"].vote
        return vote is not None and vote.eligible

    story.until("n2 votes, also in the DCS", voted, 3.0)
    story["n2"].leave(whole_cluster=how == "SIGINT")
    story.run(1.0)
    story.dcs.slow["n2"] = 60.0
    story.until("n2 has left", lambda: story["n2"].agent is None, 10.0)
    story["n3"].kill()
    story.run(0.1)
    story["n3"].start_agent()
    story.until("a member is elected", lambda: story.register.term == 2, 10.0)
    assert story.register.primary.name == "n3", "n3 elected a member that is gone"
    story.primary_is("n3", within=5.0)
    story.dcs.slow.clear()
    story["n2"].start_agent()
    story["n1"].start_agent()
    story.well(60)


def test_a_recreated_member_satisfies_no_sync_set() -> None:
    rule = SyncSet(
        primary=Incarnation(name="n1", id="a"), k=1, members=(Incarnation(name="n2", id="b"),)
    )
    assert rule.satisfied_by(frozenset(rule.members))
    assert not rule.satisfied_by(frozenset({Incarnation(name="n2", id="c")})), "the name counts"


def test_a_term_is_above_the_timelines_of_all_voters() -> None:
    story = Story()
    agent, register = story["n2"].agent, with_election(story.register, "n1 is dead")
    assert agent is not None
    n2, n3 = register.sync_set.members
    vote = Vote(round=register.round, position=Position(1, 100), newest_history=0, eligible=True)
    cast = {n2: vote, n3: replace(vote, newest_history=4)}
    assert with_winner(agent.state, register, n2, cast, "").term == 5, "n3 has timeline 4"

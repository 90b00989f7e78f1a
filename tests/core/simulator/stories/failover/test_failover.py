"""Tests in the simulator how a cluster reacts when its primary fails, or only seems to have
failed."""

from dataclasses import replace

import pytest

from pgregent.core.types.observation import PgState
from tests.rigs.sim.story import Story


def test_postgres_dies() -> None:
    story = Story()
    story["n1"].kill_server()
    assert story.primary_is("n2", within=1.0) < 0.7
    story.expect("n1 postgres_exited", "n2 suspect", "n2 election", "n2 register", "n2 primary")
    story.well()
    assert story.register.term == 2


def test_whole_node_dies_and_comes_back() -> None:
    story = Story()
    story["n1"].kill()
    assert story.primary_is("n2", within=1.0) < 0.7
    story.expect("n2 suspect", "n2 election", "n2 primary")
    story["n1"].start_agent()
    story.well()
    story.expect("n2 primary", "n2 rule")


@pytest.mark.parametrize("seed", range(1, 6))
def test_the_other_standby_streams_from_the_new_primary_at_once(seed: int) -> None:
    """Commits then wait for that standby from the start, so the next failure loses none."""
    story = Story(seed=seed)
    story["n1"].kill()
    assert story.primary_is("n2", within=3.0) < 0.7
    assert story.rule() == "ANY 1 (n3)"


@pytest.mark.parametrize(("nodes", "overlaps"), [(3, True), (7, False)])
def test_only_a_few_standbys_connect_during_the_promotion(nodes: int, overlaps: bool) -> None:
    story = Story(nodes, clients=False)
    server, agent = story["n2"].server, story["n3"].agent
    assert server is not None and agent is not None
    server.promotion_takes = (0.5, 0.6)
    story["n1"].kill()
    story.until("n3 follows n2", lambda: agent.state.server.upstream_term == 2, 3.0)
    assert (server.state is PgState.STANDBY) == overlaps


def test_power_fails() -> None:
    """No kernel closes a connection, so the members have to agree that the primary is silent."""
    story = Story()
    story["n1"].kill(silently=True)
    story.run(0.8)  # Its last heartbeat came up to 0.15 s before.
    story.silent("election")
    assert story.primary_is("n2", within=2.0) < 1.5
    story["n1"].start_agent()
    story.well(60)


def test_frozen_primary_cannot_acknowledge_when_it_resumes() -> None:
    story = Story()
    story["n1"].freeze()
    assert story.primary_is("n2", within=3.0) < 2.0
    story.run(15.0)
    story["n1"].thaw()
    story.never_acknowledges("n1", for_seconds=1.0)
    story.well()
    assert story.register.term == 2


def test_cut_off_primary_is_fenced_and_the_others_continue() -> None:
    story = Story(lease=2.0)
    story.isolate("n1")
    story.primary_is("n2", within=4.0)
    story.never_acknowledges("n1", for_seconds=3.0)
    story.until("the guard suspends n1", lambda: story.is_suspended("n1"), 4.0)
    story.heal()
    story.well()


def test_new_primary_dies_too() -> None:
    """The sync sets of both earlier terms hold until a barrier of the third."""
    story = Story()
    story["n1"].kill_server()
    story.until("n2 is elected", lambda: story.register.term == 2, 2.0)
    story["n2"].kill()
    story.run(4.0)
    story["n2"].start_agent()
    story.well(60)


def test_old_and_new_primary_are_both_killed() -> None:
    story = Story()
    story["n1"].kill()
    story.primary_is("n2", within=2.0)
    story["n2"].kill()
    story.run(1.0)
    story["n1"].start_agent()
    story["n2"].start_agent()
    story.well(60)


def test_elected_member_that_never_promotes_leaves_a_gap_in_the_timelines() -> None:
    story = Story()
    story["n1"].kill()
    story.until("n2 is elected", lambda: story.register.term == 2, 2.0)
    story["n2"].kill()
    story["n1"].start_agent()
    story.until("another member is elected", lambda: story.register.term == 3, 10.0)
    story["n2"].start_agent()
    story.well(60)
    winner = story.cluster.primary
    assert winner.name != "n2"
    assert winner.disk.histories == {2: False, 3: True}
    assert {r.timeline for r in winner.disk.log} == {1, 3}


def test_promotion_cut_short_needs_a_new_term() -> None:
    """The history file was written, the first record was not."""
    story = Story(2)
    story["n1"].kill()
    story.until("n2 wrote the history", lambda: 2 in story["n2"].disk.histories, 2.0)
    story["n2"].kill()
    assert story["n2"].disk.position.timeline == 1
    story["n1"].start_agent()
    story["n2"].start_agent()
    story.well(60)
    assert story.register.term > 2


def test_a_manually_promoted_standby_never_votes_with_that_wal() -> None:
    """Its timeline has the number of the next term. Only n1 has all commits."""
    story = Story()
    server = story["n3"].server
    assert server is not None
    server.by_hand = server.disk.foreign = True
    server.request_promotion()
    story.until("n3 is stopped", lambda: story["n3"].server is not server, 2.0)
    story["n1"].kill()
    story.run(6.0)
    assert not any(story.serves(name) for name in story.cluster.nodes)
    story["n1"].start_agent()
    story.well()
    assert "clone" in story.checker.ways


def test_member_tagged_nofailover_is_not_elected() -> None:
    story = Story()
    story["n2"].settings = replace(story["n2"].settings, nofailover=True)
    story["n2"].kill_agent()
    story["n2"].start_agent()
    story.well()
    story["n1"].kill_server()
    story.primary_is("n3", within=2.0)
    story.well()


def test_candidate_catches_up_from_a_member_with_paused_replay() -> None:
    """Only n3 has the acknowledged commits, and its replay is paused: n2 streams them from n3.
    n2 has n4 as a standby, so the commits are its only reason to do that."""
    story = Story(4)
    story["n3"].pause_replay(True)
    story.block("sql", "n1", "n2")
    story.block("sql", "n1", "n4")
    story.run(0.3)
    story.acknowledges("n1")
    story["n1"].kill()
    assert story.primary_is("n2", within=5.0)
    story.heal()
    story["n3"].pause_replay(False)
    story["n1"].start_agent()
    story.well()


def test_everything_dies_at_once_and_the_primary_starts_in_place() -> None:
    """The primary checks that its WAL is complete, makes its own CAS, and serves after a
    barrier."""
    story = Story()
    for name in ("n1", "n2", "n3"):
        story[name].kill()
    story.run(1.0)
    seq = story.register.seq
    story["n1"].start_agent()
    node = story["n1"]
    story.until("n1 starts", lambda: node.server is not None and not node.disk.standby, 3.0)
    assert story.register.seq > seq
    assert not story.serves("n1")
    story["n2"].start_agent()
    story["n3"].start_agent()
    story.primary_is("n1", within=5.0)
    story.well()
    assert story.register.term == 1


def test_primary_loses_its_data_directory() -> None:
    story = Story()
    story["n1"].lose_data(state_too=False)
    story.primary_is("n2", within=5.0)
    story.well()
    assert story["n1"].store.incarnation.id != "n11"
    story.expect("n2 primary", "n1 rejoin")


def test_primary_is_recreated_under_its_name() -> None:
    """The new n1 is another incarnation, and the register's n1 no longer exists."""
    story = Story()
    story["n1"].lose_data(state_too=True)
    story["n1"].start_agent()
    story.primary_is("n2", within=8.0)
    story.well()


@pytest.mark.parametrize(("use_pg_rewind", "way"), [(True, "rewind"), (False, "clone")])
def test_diverged_wal_is_repaired(use_pg_rewind: bool, way: str) -> None:
    story = Story(use_pg_rewind=use_pg_rewind)
    story.checker.ways.clear()
    story.block("sql", "n1", "n2")
    story.block("sql", "n1", "n3")
    story.run(0.3)
    assert story["n1"].disk.end > story["n2"].disk.end
    story["n1"].kill()
    story.run(0.02)  # WAL that was under way is dropped with its connection.
    story.heal()
    story.until("a new primary serves", lambda: story.serves("n2") or story.serves("n3"), 3.0)
    diverged = story["n1"].store.incarnation.id
    story["n1"].start_agent()
    story.well()
    assert way in story.checker.ways
    assert story["n1"].agent.state.rejoining.rewound_from == (diverged if use_pg_rewind else "")

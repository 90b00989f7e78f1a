"""Uses the simulator to test failovers in which a standby has confirmed WAL that is damaged, and
that it cannot replay. The checker detects any lost commit."""

from dataclasses import replace
from typing import Any

import pytest

from pgregent.core.effects import Clone, PrepareRewind
from pgregent.core.heartbeats.heartbeat import record_of
from pgregent.core.types.durable import Stage
from pgregent.core.types.observation import NEEDS_CLONE, Divergence, PgState
from pgregent.core.types.problem_kinds import MEMBER_UNFIT
from pgregent.member.api.status import estimate_loss
from tests.core.simulator.stories.failover.accepted_loss_helpers import ask
from tests.rigs.sim.story import Story


def commit(story: Story, count: int = 5) -> None:
    for _ in range(count):
        story.acknowledges("n1", within=2.0)
    story.run(0.1)


def damage_backlog(story: Story, name: str = "n2", skip: int = 2) -> None:
    """A query holds replay back, and a record in the middle of the backlog is damaged."""
    server = story[name].server
    assert server is not None
    server.blocked = True
    commit(story)
    story[name].damage_wal(skip)


def reach_damage(story: Story, name: str = "n2") -> None:
    server = story[name].server
    assert server is not None
    server.end_readers()


def state_of(story: Story, name: str) -> Any:
    agent = story[name].agent
    assert agent is not None
    return agent.state


def recovers(story: Story) -> None:
    story["n1"].start_agent()
    story.well(60.0)


@pytest.mark.parametrize("synchronous", [True, False])
@pytest.mark.parametrize("is_known", [True, False])
def test_the_only_standby_with_the_last_commits_is_repaired_and_takes_over(
    synchronous: bool, is_known: bool
) -> None:
    story = Story(clients=False, synchronous=synchronous)
    damage_backlog(story)
    story.block("sql", "n1", "n3")
    commit(story)
    writes = story["n1"].disk.writes()
    story.block("sql", "n2", "n3")
    story["n1"].kill()
    if is_known:
        reach_damage(story)
    story.run(4.0)
    assert not story.serves("n2") and not story.serves("n3")
    story.world.net.blocked -= {("sql", "n2", "n3"), ("sql", "n3", "n2")}
    story.until("a primary", lambda: story.serves("n2") or story.serves("n3"), 15.0)
    assert story[story.register.primary.name].disk.writes() >= writes
    story.heal()
    recovers(story)


def test_a_winner_that_cannot_repair_its_wal_gives_way() -> None:
    story = Story(clients=False)
    damage_backlog(story)
    story.block("sql", "n2", "n3")
    story["n1"].kill()
    story.until("n2 is elected", lambda: story.register.primary.name == "n2", 3.0)
    story.until("n3 is elected", lambda: story.register.primary.name == "n3", 5.0)
    story.heal()
    story.primary_is("n3", within=5.0)
    recovers(story)
    assert "clone" not in story.transcript()


@pytest.mark.parametrize("setting", [{"replicate_from": "n2"}, {"use_slots": False}])
def test_no_intact_copy_is_overwritten_from_a_winner_with_damaged_wal(setting: Any) -> None:
    """A walreceiver begins at the start of its segment, and writes over what is there."""
    story = Story(clients=False)
    damage_backlog(story)
    intact = state_of(story, "n3")
    story["n1"].kill()
    intact.settings = replace(intact.settings, **setting)
    story.until("n2 is elected", lambda: story.register.primary.name == "n2", 3.0)
    story.until("n3 follows or leads", lambda: intact.server.upstream or intact.is_primary, 10.0)
    assert intact.is_primary or story["n2"].disk.damaged < 0
    recovers(story)


def test_a_heartbeat_from_before_the_election_says_nothing_of_the_winners_replay() -> None:
    story = Story(clients=False, use_slots=False)
    intact = state_of(story, "n3")
    without_backlog = intact.peer("n2").record
    damage_backlog(story)
    story["n1"].kill()
    story.until("n3 knows the winner", lambda: intact.register.term == 2, 3.0)
    story.isolate("n3", "peers", "dcs")
    story.run(0.05)
    intact.peer("n2").record = without_backlog
    story.run(0.2)
    assert intact.server.upstream is None


def test_two_damaged_standbys_repair_each_other() -> None:
    story = Story(clients=False)
    damage_backlog(story, "n2")
    damage_backlog(story, "n3")
    story["n1"].kill()
    reach_damage(story, "n2")
    reach_damage(story, "n3")
    story.until("a primary", lambda: story.serves("n2") or story.serves("n3"), 10.0)
    recovers(story)


@pytest.mark.parametrize("third", ["none", "behind", "dies"])
def test_without_an_intact_copy_only_the_operator_accepts_the_loss(third: str) -> None:
    story = Story(2 if third == "none" else 3, clients=False)
    story.block("sql", "n1", "n3")
    damage_backlog(story)
    story["n1"].kill()
    if third == "dies":
        story["n3"].kill()
        reach_damage(story)
    story.run(25.0)
    assert estimate_loss(state_of(story, "n2")).is_needed
    assert not any(story.serves(name) for name in story.cluster.nodes)
    assert ask(story, "n2") == ""
    story.primary_is("n2", within=10.0)
    assert story.checker.given_up


@pytest.mark.parametrize("is_known", [True, False])
@pytest.mark.parametrize("maximum_lag", [1 << 20, 1])
def test_an_asynchronous_standby_gives_up_damaged_wal_only_within_the_lag_limit(
    maximum_lag: int, is_known: bool
) -> None:
    story = Story(2, clients=False, synchronous=False, maximum_lag=maximum_lag)
    damage_backlog(story)
    story.run(1.0)
    story["n1"].kill()
    if is_known:
        reach_damage(story)
    if maximum_lag == 1:
        story.run(40.0)
        assert not story.serves("n2") and "--accept-loss" in state_of(story, "n2").why
        assert ask(story, "n2") == ""
    story.primary_is("n2", within=30.0)
    recovers(story)


def test_a_starting_standby_is_cloned_once_its_wal_is_known_to_be_gone() -> None:
    story = Story(clients=False)
    state = state_of(story, "n2")
    state.durable = replace(state.durable, stage=Stage.REWOUND, rewound=story.register.term)
    gone = Divergence(lsn=NEEDS_CLONE, comparisons=2, archive_failed_for=float("inf"))
    story.observes("n2", state=PgState.STARTING, position=None, divergence=gone)
    story.until("the clone", lambda: isinstance(state.running_effect, Clone), 5.0)
    story.well()


def test_the_old_primary_can_still_bring_the_intact_copy() -> None:
    story = Story(2, clients=False)
    damage_backlog(story)
    story["n1"].kill()
    story.run(25.0)
    recovers(story)


def test_the_failover_waits_for_the_standby_with_the_intact_copy() -> None:
    story = Story(clients=False)
    damage_backlog(story)
    story["n1"].kill()
    story["n3"].kill()
    reach_damage(story)
    story.run(25.0)
    story["n3"].start_agent()
    story.until("a primary", lambda: story.serves("n2") or story.serves("n3"), 15.0)


def test_a_restart_does_not_hide_known_damage() -> None:
    """No heartbeat has reported the last commits as flushed, and n2 has not voted yet."""
    story = Story(2, clients=False)
    story.observes("n2", flushed_lsn=0)
    damage_backlog(story)
    story.isolate("n2", "dcs")
    story.until("n2 misses the DCS", lambda: not state_of(story, "n2").dcs.ok, 5.0)
    story["n1"].kill()
    reach_damage(story)
    story.until("it is known", lambda: state_of(story, "n2").postgres.damaged_wal, 5.0)
    story["n2"].kill_server()
    story.heal()
    story.run(15.0)
    assert not story.serves("n2")


@pytest.mark.parametrize("members", [2, 3])
def test_a_winner_that_dies_before_it_finds_the_damage_is_not_promoted(members: int) -> None:
    """No heartbeat has reported the last commits. The checker would see them lost."""
    story = Story(members, clients=False)
    story.observes("n2", flushed_lsn=0)
    damage_backlog(story)
    writes = story["n1"].disk.writes()
    story["n1"].kill()
    story.until("n2 is elected", lambda: story.register.primary.name == "n2", 3.0)
    story["n2"].kill()
    story["n2"].start_agent()
    story.run(15.0)
    assert not story.serves("n2")
    story["n1"].start_agent()
    if members == 2:  # For all that the register says, n2 has committed alone.
        story.run(15.0)
        assert ask(story, "n1") == ""
    story.well(60.0)
    assert story[story.register.primary.name].disk.writes() >= writes


@pytest.mark.parametrize("restart", ["server", "host"])
def test_a_voter_that_restarts_before_it_finds_the_damage_is_not_promoted(restart: str) -> None:
    """No heartbeat has reported the last commits before the primary died. If the host restarts,
    only the other standby knows of the vote."""
    story = Story(2 if restart == "server" else 3, clients=False)
    story.observes("n2", flushed_lsn=0)
    story.block("sql", "n1", "n3")
    damage_backlog(story)
    story.dcs.full = True
    story["n1"].kill()
    story.until("n2 votes", lambda: state_of(story, "n2").server.vote, 3.0)
    story.run(0.02)
    if restart == "server":
        story["n2"].kill_server()
    else:
        story["n2"].kill()
        story["n2"].start_agent()
    story.run(3.0)
    story.dcs.full = False
    story.run(15.0)
    assert story.register.term == 1
    story.heal()
    recovers(story)


@pytest.mark.parametrize("agents", [1, 2])
def test_a_winner_that_learns_of_its_election_after_a_restart_is_not_promoted(agents: int) -> None:
    story = Story(2, clients=False)
    story.observes("n2", flushed_lsn=0)
    damage_backlog(story)
    story["n1"].kill()
    story.until("n2 is elected", lambda: story.register.primary.name == "n2", 3.0)
    story["n2"].kill()
    story.isolate("n2", "dcs")
    for _ in range(agents):
        story["n2"].kill_agent()
        story["n2"].start_agent()
        story.until("n2 runs", lambda: state_of(story, "n2").running, 10.0)
    story.heal()
    story.run(15.0)
    assert not story.serves("n2")


def test_a_standby_is_unfit_until_it_is_repaired_without_a_restart() -> None:
    story = Story(clients=False)
    damage_backlog(story)
    server, state = story["n2"].server, state_of(story, "n2")
    story.isolate("n2", "sql")
    reach_damage(story)
    story.run(3.0)
    assert [p.kind for p in record_of(state).problems] == [MEMBER_UNFIT]
    assert not record_of(state).eligible
    story.heal()
    story.well(5.0)
    assert story["n2"].server is server and not record_of(state).problems


def test_a_standby_is_cloned_only_if_the_damage_returns_after_a_restart() -> None:
    story = Story(2, clients=False)
    damage_backlog(story)
    story["n1"].disk.damaged = story["n2"].disk.damaged
    reach_damage(story)
    story.until(
        "the clone", lambda: state_of(story, "n2").rejoining.clone_in_progress is not None, 50.0
    )
    story["n1"].disk.damaged = -1
    state_of(story, "n2").server.repair.next_at = float("inf")
    story.well()
    story.expect("n2 restart", "n2 rejoin")


def rewinds(story: Story, name: str) -> PrepareRewind:
    story.until(
        "the rewind", lambda: isinstance(state_of(story, name).running_effect, PrepareRewind), 20.0
    )
    return state_of(story, name).running_effect


def test_a_rewind_saves_wal_that_a_vote_has_reported() -> None:
    """The winner is promoted without its last WAL, as by an agent of an earlier release."""
    story = Story(clients=False)
    server: Any = story["n2"].server
    damage_backlog(story)
    story.checker.newest_acked.clear()
    fork = story["n2"].disk.readable_end

    def never_notices(lsn: int) -> None:
        pass

    server.replay = never_notices
    story.observes("n2", flushed_lsn=0)
    story["n1"].kill()
    assert rewinds(story, "n3").lost_from == fork


def test_the_rewind_after_an_ordinary_failover_saves_nothing() -> None:
    story = Story(clients=False)
    story.isolate("n1", "sql")
    story.never_acknowledges("n1", 0.2)
    story["n1"].kill()
    story.primary_is("n2", within=5.0)
    story.heal()
    story["n1"].start_agent()
    assert rewinds(story, "n1").lost_from == 0

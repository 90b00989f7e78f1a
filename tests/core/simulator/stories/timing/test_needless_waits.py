"""Tests in the simulator that a failover or switchover has no needless waits, and that less urgent
work waits for the new primary."""

from copy import deepcopy
from dataclasses import replace

import pytest

from pgregent.core.effects import Probe, Publish, Stop, WriteRegister
from pgregent.core.errors import Unavailable
from pgregent.core.events import CasAnswer, Observed, PeerClosed, PostgresExited, Probed
from pgregent.core.operations.handover import stop_to_hand_over
from pgregent.core.reasons import Reason
from pgregent.core.register_writes import write_register
from pgregent.core.state import State
from pgregent.core.state.operations import Leaving
from pgregent.core.step import step
from pgregent.core.timing import VOTE_WAIT
from tests.rigs.sim.port import Port
from tests.rigs.sim.story import Story
from tests.rigs.sim.world import Work


def copy_of_state(name: str) -> State:
    agent = Story()[name].agent
    assert agent is not None
    return deepcopy(agent.state)


def test_a_lost_write_is_followed_at_once_only_by_one_on_a_newer_register() -> None:
    state = copy_of_state("n2")
    assert state.register is not None
    newer = replace(state.register, seq=state.register.seq + 1)
    write_register(state, newer)
    assert state.dcs.cas is not None
    step(state, CasAnswer(state.dcs.cas, False, "the register has changed"), state.now)
    write_register(state, newer)
    assert state.dcs.cas is None
    state.durable = replace(state.durable, register=newer)
    newest = replace(newer, seq=newer.seq + 1)
    write_register(state, newest)
    assert state.dcs.cas == WriteRegister(newer.seq, newest)


def test_a_dying_primary_that_has_answered_is_probed_again_soon() -> None:
    state = copy_of_state("n2")
    closed_at = state.now
    assert Probe("n1") in step(state, PeerClosed("n1", True), closed_at)
    assert Probe("n1") in step(
        state, Probed(name="n1", answered=True, refused=False, asked_at=closed_at), closed_at + 0.02
    )


def test_replay_after_the_end_of_the_stream_is_published_at_once() -> None:
    state = copy_of_state("n2")
    for streaming in (True, False):
        state.heartbeats.published_at = state.now
        seen = replace(
            state.postgres, streaming=streaming, replay_lsn=state.postgres.replay_lsn + 8
        )
        effects = step(state, Observed(seen, state.process.effects_done), state.now)
        assert any(isinstance(effect, Publish) for effect in effects) != streaming


def test_the_exit_of_a_primary_is_published_without_a_sync() -> None:
    state = copy_of_state("n1")
    saved = state.durable
    step(state, PostgresExited("killed"), state.now)
    assert state.requests_failover
    assert state.durable is saved


def test_further_slots_and_the_old_primary_wait_while_clients_reconnect() -> None:
    story = Story()
    old = story["n1"].agent
    assert old is not None
    story["n1"].kill_server()
    story.primary_is("n2", within=5.0)
    new = story["n2"].agent
    assert new is not None
    assert new.state.role.slots.at < new.state.dcs.register_seen_at
    story.run(0.15)
    assert old.state.running_effect is None
    assert story["n1"].server is None
    story.well()


def test_a_standby_that_was_missing_in_an_earlier_term_is_not_dropped() -> None:
    """The new primary would acknowledge commits alone, and then wait for a checkpoint."""
    story = Story()
    agent = story["n1"].agent
    assert agent is not None
    agent.state.settings = replace(agent.state.settings, priority=2)
    story["n3"].kill()
    story.run(1.0)
    story["n1"].kill_server()
    story["n3"].start_agent()
    story.primary_is("n2", within=5.0)
    story.well()
    story.cluster.pace = 1000.0  # No more writes, so that the priority decides.
    story.run(5.0)
    story.chapter()
    story["n2"].kill_server()
    story.primary_is("n1", within=5.0)
    story.silent("rule")


@pytest.mark.parametrize("silently", [True, False])
@pytest.mark.parametrize("suspect_after", [1.0, 4.0])
def test_a_standby_that_is_stopped_as_the_primary_dies_votes_first(
    silently: bool, suspect_after: float
) -> None:
    story = Story(suspect_after=suspect_after, lease=10.0)
    story["n1"].kill(silently=silently)
    story.run(0.2 if silently else 0.0)
    story["n2"].leave()
    story.primary_is("n3", within=suspect_after + 3.0)
    story.acknowledges("n3", within=3.0)
    story.until("n2 has ended", lambda: story["n2"].agent is None, 2.0)


def test_a_standby_stops_at_once_if_nobody_could_use_its_vote() -> None:
    story = Story()
    story["n1"].kill(silently=True)
    story["n3"].kill(silently=True)
    story.run(2.0)
    story["n2"].leave()
    story.until("n2 has ended", lambda: story["n2"].agent is None, 1.0)


def test_a_standby_waits_only_so_long_for_an_election() -> None:
    story = Story(nodes=4)
    story["n1"].kill(silently=True)
    story["n4"].kill(silently=True)
    story["n2"].leave()
    story.until("n2 has ended", lambda: story["n2"].agent is None, VOTE_WAIT + 1.0)
    assert story.register.term == 1


def test_a_failing_barrier_is_reported_and_not_retried_at_once(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    def no_free_connection(*_: object) -> Work:
        yield 0.001
        raise Unavailable("postgres", "too many clients already")

    story = Story()
    monkeypatch.setattr(Port, "barrier", no_free_connection)
    story["n3"].leave()
    story.run(2.0)
    assert 1 <= story.transcript().count("barrier: ") <= 10


def test_a_replaced_primary_starts_as_soon_whether_or_not_it_had_just_started() -> None:
    def absence(*, age: float) -> float:
        story = Story()
        agent = story["n1"].agent
        assert agent is not None
        began = agent.state.now
        agent.state.process.started_at = began - age
        story["n1"].kill_server()
        story.until("n1 runs again", lambda: agent.state.process.started_at > began, within=10.0)
        return agent.state.now - began

    assert absence(age=1.0) == pytest.approx(absence(age=100.0), abs=0.2)


def test_a_successor_takes_over_before_the_archiver_ends() -> None:
    state = copy_of_state("n1")
    stop_to_hand_over(state, Leaving(since=state.now, cluster=False), Reason("", ""))
    assert isinstance(state.running_effect, Stop)
    assert state.running_effect.hands_over

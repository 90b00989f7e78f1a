"""Tests how the core treats the registers that a migration from Patroni, or back, writes."""

from dataclasses import replace

import pytest

from pgregent.core.cluster.lost_register import recreate_register_on_request
from pgregent.core.effects import WriteRegister
from pgregent.core.errors import Refused
from pgregent.core.failover.election import choose_winner
from pgregent.core.state.dcs import RegisterLoss
from pgregent.core.types.durable import Durable
from pgregent.core.types.record import Vote
from pgregent.core.types.register import Incarnation, Position, Register, SyncSet
from pgregent.setup.adoption.decisions.adoption import (
    DataDir,
    EndedTimeline,
    PatroniState,
    TakeOver,
    adopt,
)
from pgregent.setup.adoption.decisions.release import Release, Stopped, release
from tests.rigs.sim.story import Story

NOW = 1_700_000_000.0
A, B = Incarnation(name="a", id="1"), Incarnation(name="b", id="2")
LINEAGE = (EndedTimeline(timeline=1, at_lsn=100), EndedTimeline(timeline=2, at_lsn=200))
TOLD = (
    EndedTimeline(timeline=1, at_lsn=100, why="first", at=5.0, successor="b"),
    EndedTimeline(timeline=2, at_lsn=200, why="second", at=6.0, successor="a"),
)
NO_WORD = PatroniState()
WORD = PatroniState(system_id="7", primary="a", wal_end=300, history=TOLD)
PRIMARY = DataDir(system_id="7", timeline=3, is_standby=False, wal_end=300, lineage=LINEAGE)


def taken_over(own: Durable | None = None, released: Register | None = None) -> TakeOver:
    found = adopt(own or Durable(incarnation=A), PRIMARY, WORD, released, now=NOW)
    assert isinstance(found, TakeOver)
    return found


REGISTER = taken_over().register


def given_back(register: Register = REGISTER) -> Register:
    stopped = Stopped(timeline=register.term, clean=True, was_primary=True)
    own = Durable(incarnation=register.primary, register=register)
    found = release(own, stopped, register, live=(), patroni=NO_WORD)
    assert isinstance(found, Release)
    assert found.expected == register.seq
    return found.register


def test_a_standby_that_was_left_on_an_earlier_timeline_may_vote_but_not_win() -> None:
    electing = replace(REGISTER, sync_sets=(SyncSet(primary=A, k=1, members=(B,)),), electing=True)
    ahead, behind = (
        Vote(round=electing.round, position=Position(t, 200), newest_history=t, eligible=True)
        for t in (3, 2)
    )
    assert choose_winner(electing, {A: ahead, B: behind}) == A
    assert (
        choose_winner(
            replace(electing, sync_sets=(SyncSet(primary=A, k=0, members=()),)), {B: ahead}
        )
        is None
    )


def test_a_restored_register_is_not_mistaken_for_an_adoption() -> None:
    """A cluster with an active primary is released only after a clean stop."""
    story = Story()
    agent = story["n1"].agent
    assert agent is not None and agent.state.register is not None
    state = agent.state
    state.dcs.cas, state.dcs.loss = None, RegisterLoss(seq=0, beat=0)
    recreate_register_on_request(state, story.register.seq)
    assert isinstance(state.dcs.cas, WriteRegister)
    restored = state.dcs.cas.register
    own, unclean = (
        Durable(incarnation=restored.primary, register=restored),
        Stopped(timeline=1, clean=False, was_primary=True),
    )
    with pytest.raises(Refused, match="was not shut down cleanly"):
        release(own, unclean, restored, live=(), patroni=NO_WORD)


def test_agents_that_reconnect_to_a_released_cluster_exit_without_writing() -> None:
    """The agents were cut off during the release. They stop their servers and leave the DCS
    alone."""
    story = Story()
    for name in ("n2", "n3"):
        story.isolate(name)
    story["n1"].kill()
    released = given_back(story.register)
    assert story.dcs.apply(WriteRegister(story.register.seq, released))
    story.heal()
    for name in ("n2", "n3"):
        node = story[name]
        story.until(f"{name} ends", lambda n=node: n.agent is None and n.server is None, 10.0)
    story["n1"].start_agent()
    story.until("n1 ends", lambda: story["n1"].agent is None, 10.0)
    assert story.register == released

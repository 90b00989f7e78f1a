"""Tests in the simulator how a cluster behaves when its DCS is down, slow, cut off or emptied."""

from collections.abc import Callable
from dataclasses import replace

import pytest

from pgregent.core.cluster.lost_register import SEQ_JUMP
from pgregent.core.effects import WriteRegister
from pgregent.core.events import CasAnswer, RecreateRegister, RegisterRead
from pgregent.core.state import State
from pgregent.core.step import step
from pgregent.core.types.durable import Durable
from pgregent.core.types.register import NOBODY, Incarnation, Register, SyncSet, Term
from pgregent.core.types.settings import Settings
from tests.rigs.sim.story import Story

N1 = Incarnation(name="n1", id="a")


def test_outage_stops_no_writes() -> None:
    story = Story(lease=2.0)
    story.dcs.away = True
    story.run(10.0)
    story.acknowledges("n1")
    story.heal()
    story.well()
    assert story.register.term == 1
    story.silent("election", "suspect")


def test_primary_dies_during_an_outage() -> None:
    """No member can be elected, and the primary cannot confirm its role either."""
    story = Story()
    story.dcs.away = True
    story["n1"].kill_server()
    story.run(5.0)
    assert not any(story.serves(n) for n in story.cluster.nodes)
    story.heal()
    story.until("a member serves", lambda: any(map(story.serves, story.cluster.nodes)), 5.0)
    story.well()


def test_a_standby_that_gets_no_wal_is_not_cloned_during_an_outage() -> None:
    """The sync set that names the standby cannot change, and n3 alone could not be elected."""
    story = Story()
    story.dcs.away = True
    story.block("sql", "n1", "n2")
    story["n2"].kill_server()
    story.run(80.0)
    story.acknowledges("n1")
    story["n1"].kill()
    story.heal()
    # If n3 has not heard of the DCS yet, n2 gets the rest from it.
    story.until("one serves", lambda: story.serves("n2") or story.serves("n3"), 5.0)
    story["n1"].start_agent()
    story.well()


def test_primary_is_cut_off_from_the_dcs() -> None:
    """The standbys' grants renew the primary's lease."""
    story = Story(lease=2.0)
    story.isolate("n1", "dcs")
    story.run(8.0)
    story.acknowledges("n1")
    assert story.serves("n1")
    story.heal()
    story.well()
    assert story.register.term == 1


def test_grants_of_a_sync_set_dropped_without_a_reply_do_not_count() -> None:
    """n1 gets no reply to its write that drops the older sync set. n2, which is only in that set,
    keeps granting the lease, and n3 takes over."""
    story = Story(lease=2.0)
    net, agent, n2 = story.world.net, story["n1"].agent, story["n2"]
    assert agent is not None
    n2.settings = replace(n2.settings, nosync=True)
    n2.kill_agent()
    n2.start_agent()

    def appended() -> bool:
        return agent.state.register is not None and len(agent.state.register.sync_sets) == 2

    story.until("n1 knows both sync sets", appended, 5.0)
    net.blocked |= {("dcs", "dcs", "n1")}
    story.until("the drop has landed", lambda: len(story.register.sync_sets) == 1, 2.0)
    assert story.rule() == "ANY 1 (n3)"
    net.blocked |= {("peers", a, "n3") for a in ("n1", "n2")}
    net.blocked |= {("peers", "n3", a) for a in ("n1", "n2")}
    net.blocked |= {("sql", "n1", "n3"), ("sql", "n3", "n1")}
    net.blocked |= {("dcs", a, "dcs") for a in ("n1", "n2")} | {("dcs", "dcs", "n2")}
    story.primary_is("n3", within=5.0)
    story.until("the guard suspends n1", lambda: story.is_suspended("n1"), 3.0)
    story.heal()
    story.well()


def test_a_heartbeat_of_an_earlier_agent_run_does_not_count_for_this_one() -> None:
    """n1's wall clock was set back before its agent started again."""
    story = Story()
    story["n2"].freeze()
    story["n1"].wall_offset = -3600.0
    story["n1"].kill_agent()
    story["n1"].start_agent()
    story.run(0.5)
    agent, before = story["n1"].agent, story["n2"].agent
    assert (
        agent is not None and before is not None and before.state.heartbeats.published is not None
    )
    assert min(agent.state.heartbeats.sent_at) > before.state.heartbeats.published.heard["n1"]
    assert agent.state.peers["n2"].granted_term == 0
    story["n2"].thaw()
    story.well()


def test_outage_with_both_standbys_gone() -> None:
    """Without DCS reads or grants, the lease expires and the guard suspends the server."""
    story = Story(lease=2.0)
    story.dcs.away = True
    story["n2"].kill()
    story["n3"].kill()
    story.never_acknowledges("n1", for_seconds=2.5)
    story.until("the guard suspends n1", lambda: story.is_suspended("n1"), 3.0)
    story.heal()
    story["n2"].start_agent()
    story["n3"].start_agent()
    story.well()


def test_emptied_dcs_is_restored() -> None:
    """The primary restores it once a synchronous standby sees the loss too; writes continue."""
    story = Story(lease=2.0)
    before = story.register
    story.dcs.forget()
    story.acknowledges("n1")
    story.until("the register is back", lambda: story.dcs.register is not None, 5.0)
    assert (story.register.term, story.register.sync_sets) == (1, before.sync_sets)
    assert story.register.seq > before.seq + 1
    assert story.register.round > before.round + 1
    story.well()
    story["n1"].kill_server()
    story.until("a new primary serves", lambda: story.serves("n2") or story.serves("n3"), 2.0)
    story.well()
    story.silent("fenced", "postgres_set_aside")


def test_outdated_dcs_is_restored_by_the_newest_primary() -> None:
    """No member becomes primary from a register that is older than one it has seen."""
    story = Story(lease=2.0)
    old = story.register
    story["n1"].kill_server()
    story.primary_is("n2", within=2.0)
    story.well()
    story.dcs.forget(old)
    story.until("it is newer", lambda: story.register.seq > old.seq, 5.0)
    assert (story.register.primary.name, story.register.term) == ("n2", 2)
    story.well()


def test_all_members_restart_with_an_emptied_dcs() -> None:
    """This happens when all containers are recreated and the DCS has no volume."""
    story = Story(nodes=2)
    for node in story.cluster.nodes.values():
        node.leave(True)
    story.run(5.0)
    story.dcs.forget()
    for node in story.cluster.nodes.values():
        node.start_agent()
    story.well()
    assert story.register.term == 1
    story.silent("rejoin")


def test_primary_alone_does_not_restore_a_register_that_its_standby_may_have_changed() -> None:
    """The standby could have been elected before the DCS lost its data."""
    story = Story(nodes=2)
    story["n1"].kill()
    story.primary_is("n2", within=3.0)
    story["n2"].kill()
    story.dcs.forget()
    story["n1"].start_agent()
    story.run(20.0)
    assert story.dcs.register is None
    assert not story.serves("n1")
    story["n2"].start_agent()
    story.well()
    assert story.register.primary.name == "n2"


def test_new_member_creates_no_second_cluster() -> None:
    story = Story(nodes=2)
    story["n2"].lose_data(state_too=True)
    story.run(0.5)
    for node in story.cluster.nodes.values():
        node.kill_agent()
    story.dcs.forget()
    story["n2"].start_agent()
    story.run(0.3)
    story["n1"].start_agent()
    story.run(10.0)
    system_ids = {n.disk.system_id for n in story.cluster.nodes.values() if n.disk.exists}
    assert len(system_ids) == 1
    story.acknowledges("n1")


def test_operator_restores_the_register() -> None:
    """The primary's disk is gone, and with it the newest copy of the register."""
    story = Story()
    story["n1"].kill()
    story["n2"].kill()
    story["n3"].kill()
    story.dcs.forget()
    story["n2"].start_agent()
    story["n3"].start_agent()
    story.run(10.0)
    assert story.dcs.register is None
    agent = story["n2"].agent
    assert agent is not None
    assert agent.state.register is not None
    agent.post(RecreateRegister(agent.state.register.seq - 1))
    story.run(1.0)
    assert story.dcs.register is None, "not the copy that the operator was shown"
    agent.post(RecreateRegister(agent.state.register.seq))
    story.until("n2 or n3 serves", lambda: story.serves("n2") or story.serves("n3"), 30.0)
    assert story.register.term > 16
    story["n1"].start_agent()
    story.well()


def _kill_at(story: Story, name: str, when: Callable[[Register], bool]) -> list[bool]:
    """Kill `name` as soon as such a register is stored, before the reply arrives."""
    apply, hit = story.dcs.apply, list[bool]()

    def and_kill(write: WriteRegister) -> bool:
        stored = apply(write)
        if stored and not hit and when(write.register):
            hit.append(True)
            story.world.call(0.0, None, story[name].kill)
        return stored

    story.dcs.apply = and_kill
    return hit


def test_older_sync_sets_may_have_been_dropped_without_a_reply() -> None:
    """Then the standby that was added last could elect alone, and did."""
    story = Story(nodes=2)
    story["n2"].kill()
    story.until("n1 is alone", lambda: story.rule() == "the primary alone", 20.0)
    story.run(1.0)
    hit = _kill_at(story, "n1", lambda r: len(r.sync_sets) == 1 and r.sync_set.k == 1)
    story["n2"].start_agent()
    story.until("the drop landed", lambda: bool(hit), 20.0)
    story.primary_is("n2", within=10.0)
    story.acknowledges("n2", 5.0)
    story["n2"].kill()
    story.run(0.2)
    story.dcs.forget()
    story["n1"].start_agent()
    story.run(20.0)
    assert story.dcs.register is None, story.transcript()


def test_a_standby_may_have_been_removed_from_the_sync_set_without_a_reply() -> None:
    story = Story(standby_grace=1.0)
    hit = _kill_at(story, "n1", lambda r: len(r.sync_sets) == 1 and len(r.sync_set.members) == 1)
    story["n2"].kill()
    story.until("the drop landed", lambda: bool(hit), 20.0)
    story.primary_is("n3", within=10.0)
    story.acknowledges("n3", 5.0)
    story["n3"].kill()
    story.run(0.2)
    story.dcs.forget()
    story["n1"].start_agent()
    story["n2"].start_agent()
    story.run(20.0)
    assert story.dcs.register is None, story.transcript()


def test_register_of_another_cluster_is_not_overwritten() -> None:
    story = Story(nodes=1)
    other = Incarnation(name="o1", id="o11")
    terms = (Term(term=1, primary=other, parent=0, start=0),)
    theirs = Register(
        seq=2,
        round=0,
        term=1,
        primary=other,
        sync_sets=(SyncSet(primary=other, k=0, members=()),),
        electing=False,
        system_id="another",
        terms=terms,
        why="created",
    )
    story.dcs.forget(theirs)
    story.run(5.0)
    assert story.dcs.register == theirs, story.transcript()
    agent = story["n1"].agent
    assert agent is not None
    assert "another cluster" in agent.state.dcs.error


def test_dcs_data_loss_ends_when_a_newer_register_arrives() -> None:
    story = Story(lease=2.0)
    agent = story["n2"].agent
    assert agent is not None
    story.isolate("n1", "dcs")
    story.dcs.forget()
    story.until("n2 sees it", lambda: agent.state.dcs.lost, 3.0)
    story.heal()
    story.isolate("n2", "dcs")
    story.until("it is back", lambda: story.dcs.register is not None, 5.0)
    story.run(3.0)
    assert agent.state.register == story.register
    assert not agent.state.dcs.lost


def test_operator_never_skips_the_same_terms_twice() -> None:
    story = Story(clients=False)
    for _ in range(2):
        for node in story.cluster.nodes.values():
            node.kill()
        story.dcs.forget()
        story["n3"].start_agent()
        agent = story["n3"].agent
        assert agent is not None
        state = agent.state
        story.until("n3 sees it", lambda s=state: s.dcs.lost, 5.0)
        assert state.register is not None
        agent.post(RecreateRegister(state.register.seq))
        story.until("it is back", lambda: story.dcs.register is not None, 3.0)
        story.run(0.5)
    skipped = [t.term for t in story.register.terms if t.primary == NOBODY]
    assert len(set(skipped)) == 2


@pytest.mark.parametrize("seed", range(8))
def test_new_member_waits_for_the_key_of_a_running_primary(seed: int) -> None:
    """The new member knows no peer address, so only the DCS can show that a cluster exists."""
    story = Story(nodes=3, seed=seed, clients=False, standby_grace=60.0)
    story["n2"].kill()
    story["n3"].lose_data(state_too=True)
    story.block("peers", "n1", "n3")
    story.dcs.forget()
    story.run(0.1)
    story["n3"].start_agent()
    story.run(6.0)
    register = story.dcs.register
    ours = story["n1"].disk.system_id
    assert register is None or not register.term or register.system_id == ours


def test_dcs_answers_late() -> None:
    """The bootstrap timeout counts from the claim."""
    story = Story(nodes=2, clients=False)
    for node in story.cluster.nodes.values():
        node.kill()
    story["n2"].lose_data(state_too=True)
    story.dcs.forget()
    story.dcs.away = True
    story.block("peers", "n1", "n2")
    for node in story.cluster.nodes.values():
        node.start_agent()
    story.run(3.5)
    story.dcs.away = False
    story.run(5.0)
    register = story.dcs.register
    ours = story["n1"].disk.system_id
    assert register is None or not register.term or register.system_id == ours


def test_a_register_is_never_restored_with_an_earlier_number() -> None:
    """The first write, whose answer is lost, is undone; then the wall clock is set back."""
    register = Register(
        seq=9,
        round=0,
        term=1,
        primary=N1,
        sync_sets=(SyncSet(primary=N1, k=0, members=()),),
        electing=False,
        system_id="1",
        terms=(Term(term=1, primary=N1, parent=0, start=0),),
    )
    state = State.at_start(
        Settings(name="n1"), Durable(incarnation=N1, register=register, promoted=1), 50.0, 1e9
    )
    numbers: list[int] = []
    for now, epoch in ((101.0, 1e9), (102.0, 1e9 - 1000.0)):
        effects = step(state, RegisterRead(None, now), now, epoch)
        (write,) = (e for e in effects if isinstance(e, WriteRegister))
        numbers.append(write.register.seq)
        step(state, CasAnswer(write, None, "connection lost", now), now, epoch)
    assert numbers[1] >= numbers[0] + SEQ_JUMP, "an earlier number"

"""Uses the simulator to test the early votes with which, after a crash, a single write to the DCS
elects the next primary."""

from dataclasses import replace
from typing import Any

import pytest

from pgregent.core.events import RecreateRegister, Restart, Switchover
from pgregent.core.types.register import Register
from tests.rigs.sim.port import Port
from tests.rigs.sim.story import Story
from tests.rigs.sim.world import Work


def _written_since(story: Story, before: Register) -> list[Register]:
    return [r for r in (*story.dcs.past, story.register) if r.seq > before.seq]


def _has_voted(story: Story, *names: str) -> bool:
    agents = [story[name].agent for name in names]
    return all(a and a.state.votes_early and a.state.server.vote for a in agents)


def _replaced(story: Story, within: float) -> None:
    story.until("a standby serves", lambda: story.serves("n2") or story.serves("n3"), within)


@pytest.mark.parametrize("fault", ["kill_server", "kill"])
@pytest.mark.parametrize("nodes", [2, 3, 5])
def test_the_first_write_after_a_crash_names_the_winner(fault: str, nodes: int) -> None:
    story = Story(nodes)
    before = story.register
    getattr(story["n1"], fault)()
    story.until("a write", lambda: story.register != before, 1.0)
    assert (story.register.term, story.register.electing) == (2, False)
    story["n1"].start_agent()
    story.well()


def test_a_crashed_asynchronous_primary_votes_early_and_no_commit_is_lost() -> None:
    story = Story(synchronous=False)
    story.isolate("n1", "sql")
    story.acknowledges("n1")
    before = story.register
    story["n1"].kill_server()
    story.heal()
    _replaced(story, within=1.0)
    assert not any(r.electing for r in _written_since(story, before))
    assert not story.register.terms[-1].lossy
    story.well()


def test_silence_gives_the_primary_an_election_to_cancel() -> None:
    story = Story()
    before = story.register
    story["n1"].kill(silently=True)
    _replaced(story, within=3.0)
    assert _written_since(story, before)[0].electing


def test_an_asynchronous_primary_that_seems_dead_is_not_replaced_by_early_votes() -> None:
    story = Story(synchronous=False)
    before = story.register
    story.world.net.blocked |= story["n1"].seem_dead()
    story.run(3.0)
    assert all(r.term == 1 for r in _written_since(story, before))


def test_an_early_voter_stays_sealed_until_the_register_changes() -> None:
    """The write that names the winner is late, and the primary turns out to be alive meanwhile."""
    story = Story(lease=30.0)
    story.dcs.lands_in = 4.0
    story.world.net.blocked |= story["n1"].seem_dead()
    story.until("the write is sent", lambda: story.dcs.in_flight > 0, 1.0)
    story.heal()
    for name in ("n1", "n2", "n3"):
        story.isolate(name, "dcs")
    story["n2"].kill_agent()
    story["n2"].start_agent()
    story.never_acknowledges("n1", for_seconds=6.0)
    story.heal()
    story.well()
    assert story.register.term == 2


def test_early_voters_renew_no_lease() -> None:
    story = Story(lease=2.0)
    story.world.net.blocked |= story["n1"].seem_dead()
    story.until("both have voted", lambda: _has_voted(story, "n2", "n3"), 1.0)
    story.heal()
    story.dcs.away = True
    story.until("the guard suspends n1", lambda: story.is_suspended("n1"), 3.0)
    story.heal()
    story.well()


def test_a_lone_early_vote_is_withdrawn_once() -> None:
    story = Story()
    before = story.register
    story.world.net.blocked |= {way for way in story["n1"].seem_dead() if "n3" not in way}
    story.until("n2 has voted", lambda: _has_voted(story, "n2"), 1.0)
    story.acknowledges("n1")
    story.run(4.0)
    agent = story["n2"].agent
    assert agent is not None and agent.state.postgres.streaming
    assert [r.term for r in _written_since(story, before)] == [1]
    story.heal()
    story.well()


def test_an_election_follows_if_a_voter_hangs() -> None:
    """Then the old primary's vote replaces the missing one."""
    story = Story()
    story["n1"].kill_server()
    story["n3"].freeze()
    story.until("one serves", lambda: story.serves("n1") or story.serves("n2"), 10.0)
    story["n3"].thaw()
    story.well()


def test_the_election_that_follows_repeats_no_slow_seal(monkeypatch: pytest.MonkeyPatch) -> None:
    whole, sealing = Port.seal, list[str]()

    def slowly(port: Port, *arguments: Any) -> Work:
        sealing.append(port.node.name)
        yield 1.5
        return (yield from whole(port, *arguments))

    story = Story()
    monkeypatch.setattr(Port, "seal", slowly)
    story["n1"].kill()
    story.until("an election", lambda: story.register.electing, 2.0)
    _replaced(story, within=3.0)
    assert sorted(sealing) == ["n2", "n3"]


def test_a_lost_register_is_not_restored_on_the_word_of_early_voters() -> None:
    """The lost register may have named one of them."""
    story = Story(lease=30.0)
    story.world.net.blocked |= story["n1"].seem_dead()
    story.until("both have voted", lambda: _has_voted(story, "n2", "n3"), 1.0)
    seq = story.register.seq
    story.dcs.forget()
    story.heal()
    story.run(5.0)
    agent = story["n1"].agent
    assert story.dcs.register is None
    assert agent is not None and agent.state.dcs.loss is not None
    assert "dcs restore" in agent.state.dcs.loss.blocker
    agent.post(RecreateRegister(seq))
    story.well()


def test_the_primary_releases_an_early_voter_that_has_lost_the_dcs() -> None:
    story = Story(2, minimum_k=1)
    story.isolate("n2", "dcs")
    firewall = story["n1"].seem_dead()
    story.world.net.blocked |= firewall
    story.until("n2 has voted", lambda: _has_voted(story, "n2"), 1.0)
    story.world.net.blocked -= firewall
    story.acknowledges("n1", within=5.0)


def test_an_early_voter_with_the_last_commit_delays_its_shutdown() -> None:
    story = Story()
    story.block("sql", "n1", "n2")
    story.acknowledges("n1")
    agent = story["n3"].agent
    assert agent is not None
    story["n3"].settings = agent.state.settings = replace(agent.state.settings, nofailover=True)
    story["n1"].kill()
    story.heal()
    story.until("n3 has voted", lambda: _has_voted(story, "n3"), 1.0)
    story["n3"].leave()
    story.primary_is("n2", within=10.0)


def test_an_early_vote_cancels_the_restart_of_a_standby() -> None:
    story = Story()
    story["n1"].kill()
    agent, server = story["n3"].agent, story["n3"].server
    assert agent is not None
    agent.post(Restart())
    _replaced(story, within=3.0)
    story.run(2.0)
    assert story["n3"].server is server
    assert story.register.sync_set.k == 1


def test_a_primary_that_finds_a_backup_in_its_data_directory_is_cloned() -> None:
    story = Story()
    node = story["n1"]
    backup = node.snapshot()[0]
    for term, (old, new) in enumerate([("n1", "n2"), ("n2", "n1")], 1):
        agent = story[old].agent
        assert agent is not None
        agent.post(Switchover(term=term, candidate=new))
        story.primary_is(new, within=10.0)
        story.well()
    assert node.agent is not None
    node.agent.post(Restart())
    story.until("n1 has stopped", lambda: node.server is None, 5.0)
    node.disk, before = backup, node.store.incarnation
    _replaced(story, within=10.0)
    assert node.store.incarnation != before
    story.well()

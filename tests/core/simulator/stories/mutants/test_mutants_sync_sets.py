"""Uses the simulator to test the cases in which a sync set that is too weak, or is dropped too
early, would lose commits."""

from dataclasses import replace

import pytest

from pgregent.core.events import Switchover
from pgregent.core.heartbeats.heartbeat import record_of
from pgregent.core.state import State
from pgregent.core.state.peer import Peer
from pgregent.core.synchronous.sync_sets import streaming_members
from pgregent.core.types.durable import Durable
from pgregent.core.types.observation import PgState, Postgres, Walsender
from pgregent.core.types.record import Record
from pgregent.core.types.register import Incarnation, Position, Register, SyncSet, Term
from pgregent.core.types.settings import Settings
from tests.rigs.sim.story import Story


def test_the_elected_member_dies_and_only_a_lagging_standby_is_left() -> None:
    """n3 lacks commits that n2 confirmed, so n1's sync set holds until n2's barrier."""
    story = Story()
    story.block("sql", "n1", "n3")
    story.block("sql", "n2", "n3")
    story["n3"].kill_server()
    story.until("n3 runs again", lambda: story["n3"].server is not None, 5.0)
    story.run(1.0)
    story.acknowledges("n1")
    story["n1"].kill()
    story.until("n2 is elected", lambda: story.register.term == 2, 3.0)
    story["n2"].kill()
    story.heal()
    story.run(8.0)
    assert not story.serves("n3")
    for name in ("n1", "n2"):
        story[name].start_agent()
    story.well(60)


def test_the_switchover_candidate_dies_and_only_a_lagging_standby_is_left() -> None:
    """n3 lacks commits that n2 confirmed, so n1's sync set holds until n2's barrier."""
    story = Story()
    story.block("sql", "n1", "n3")
    story.block("sql", "n2", "n3")
    story["n3"].kill_server()
    story.until("n3 runs again", lambda: story["n3"].server is not None, 5.0)
    story.acknowledges("n1")
    agent = story["n1"].agent
    assert agent is not None
    agent.post(Switchover(term=1, candidate="n2"))
    story.until("n2 is elected", lambda: story.register.term == 2, 10.0)
    story["n1"].kill()
    story["n2"].kill()
    story.run(8.0)
    assert not story.serves("n3")
    story.heal()
    story["n1"].start_agent()
    story.until("a member serves", lambda: story.serves("n1") or story.serves("n3"), 20.0)
    story["n2"].start_agent()
    story.well(60)


@pytest.mark.parametrize("seed", range(1, 11))
def test_a_cut_off_primary_does_not_shrink_its_sync_set_by_itself(seed: int) -> None:
    """It still hears n3, which is tagged nosync: without any contact, it would not even try."""
    story = Story(seed=seed, lease=30.0)
    agent = story["n3"].agent
    assert agent is not None
    agent.state.settings = replace(agent.state.settings, nosync=True)
    story.until("n3 leaves the sync set", lambda: "n3" not in story.rule(), 5.0)
    for name in ("n1", "n3"):
        story.isolate(name, "dcs")
        story.block("peers", name, "n2")
        story.block("sql", name, "n2")
    story.never_acknowledges("n1", for_seconds=15.0)
    agent.state.settings = story["n3"].settings
    story.heal()
    story.well(60)


def test_the_old_sync_set_holds_until_the_standby_names_change() -> None:
    """n1's server is slow to see that n3 is not waited for any more; so n3 still confirms."""
    story = Story(standby_grace=1.0)
    server = story["n1"].server
    assert server is not None
    story["n3"].kill()
    server.reload = lambda: None
    story.until("n3 leaves the sync set", lambda: story.rule().endswith("ANY 1 (n2)"), 4.0)
    story.isolate("n1", "dcs")
    story["n3"].start_agent()
    story.until("n3 streams", lambda: len(server.senders) == 2, 5.0)
    story.block("sql", "n1", "n2")
    story.run(0.2)
    story.acknowledges("n1")
    for name in ("n1", "n3"):
        story[name].kill()
    story.run(6.0)
    assert not story.serves("n2")
    story.heal()
    for name in ("n1", "n3"):
        story[name].start_agent()
    story.well(60)


def test_the_old_sync_set_holds_until_a_barrier_confirms_the_new_one() -> None:
    """n2 lacks the last commits that n3 confirmed; then n3 leaves the sync set."""
    story = Story(standby_grace=1.0)
    story.block("sql", "n1", "n2")
    story.run(0.2)
    story.acknowledges("n1")
    story["n3"].kill()
    story.until("n3 leaves the sync set", lambda: story.rule().endswith("ANY 1 (n2)"), 4.0)
    story.run(1.0)
    story["n1"].kill()
    story.run(6.0)
    assert not story.serves("n2")
    story.heal()
    for name in ("n1", "n3"):
        story[name].start_agent()
    story.well(60)


def _two_are_wanted(seed: int, patch: pytest.MonkeyPatch) -> Story:
    """Only n2 has confirmed commits so far. Its walsender is delayed, and sees a reload only when
    it reports a flush of later WAL."""
    story = Story(3, seed=seed, synchronous_node_count=2, standby_grace=1.0)
    story["n3"].kill()
    story.until("n2 confirms alone", lambda: story.rule() == "ANY 1 (n2)", 4.0)
    server = story["n1"].server
    assert server is not None

    def held_up(link: object) -> None:
        del link

    patch.setattr(server, "_adopt", held_up)
    for link in server.senders:
        link.slowest = 2.0
    story["n3"].start_agent()
    story.until("two are wanted", lambda: len(story.register.sync_sets) > 1, 10.0)
    return story


@pytest.mark.parametrize("seed", range(1, 9))
def test_a_stale_walsender_waits_for_one_standby_when_two_are_required(
    seed: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Late replies of n2 release commits that only n3 has. They would release the barrier too,
    unless the agent checked that every walsender has loaded the new sync set."""
    story = _two_are_wanted(seed, monkeypatch)
    story.until("they confirm", lambda: story.rule() == "ANY 2 (n2, n3)", 20.0)
    for name in ("n1", "n3"):
        story[name].kill()
    story.primary_is("n2", within=5.0)
    for name in ("n1", "n3"):
        story[name].start_agent()
    story.well(60)


@pytest.mark.parametrize("seed", range(1, 9))
def test_one_standby_may_release_a_commit_while_k_rises_to_two(
    seed: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    """n2's walsender still requires one standby, and n3's already counts n3 as a member."""
    story = _two_are_wanted(seed, monkeypatch)
    story.acknowledges("n1", within=5.0)
    if len(story.register.sync_sets) == 1:
        return
    for name in ("n1", "n3"):
        story[name].kill()
    story.run(5.0)
    assert not story.serves("n2")
    for name in ("n1", "n3"):
        story[name].start_agent()
    story.well(60)


def test_the_first_standby_confirms_from_the_barrier_on() -> None:
    """The checkpointer is slow to load the new names; until then no commit waits."""
    story = Story(2)
    story["n2"].kill()
    story.until("n1 is alone", lambda: story.rule() == "the primary alone", 5.0)
    server = story["n1"].server
    assert server is not None
    sees, checkpoint = server.set_flag, server.checkpoint

    def checkpoints() -> None:
        sees()
        checkpoint()

    server.set_flag = lambda: None
    server.checkpoint = checkpoints
    story["n2"].start_agent()
    story.until("n2 confirms", lambda: story.rule() == "ANY 1 (n2)", 10.0)
    story.block("sql", "n1", "n2")
    story.never_acknowledges("n1", for_seconds=0.3)
    story.heal()
    story.well()


@pytest.mark.parametrize(("timeline", "counts"), [(1, False), (2, True)])
def test_a_standby_that_streams_an_older_timeline_does_not_count(
    timeline: int, counts: bool
) -> None:
    """Past the fork, the standby confirms LSNs of WAL that it does not have."""
    me, other = Incarnation(name="n1", id="a"), Incarnation(name="n2", id="a")
    rules = (SyncSet(primary=me, k=0, members=()),)
    register = Register(
        seq=9,
        round=4,
        term=2,
        primary=me,
        sync_sets=rules,
        electing=False,
        system_id="42",
        terms=(
            Term(term=1, primary=other, parent=0, start=0),
            Term(term=2, primary=me, parent=1, start=9),
        ),
    )
    state = State(
        settings=Settings(name="n1"),
        durable=Durable(incarnation=me, register=register, promoted=2),
        started_at=0.0,
        now=1.0,
    )
    sender = Walsender(application_name=other.label, streaming=True, flush_lsn=30)
    state.postgres = Postgres(PgState.PRIMARY, Position(2, 20), walsenders=(sender,))
    record = Record(
        other, 1, PgState.STANDBY, Position(1, 30), register=register, upstream_timeline=timeline
    )
    state.peers["n2"] = Peer(record=record, heard_at=1.0)
    assert (other in streaming_members(state)) == counts


@pytest.mark.parametrize(("turned_to", "told"), [(0, 0), (1, 0), (2, 2)])
def test_a_standby_reports_streaming_once_it_follows_the_new_term(
    turned_to: int, told: int
) -> None:
    """Its walreceiver may have come back to the new primary by itself, and left a gap."""
    me, other = Incarnation(name="n1", id="a"), Incarnation(name="n2", id="a")
    terms = (
        Term(term=1, primary=other, parent=0, start=0),
        Term(term=2, primary=other, parent=1, start=9),
    )
    register = Register(
        seq=9,
        round=4,
        term=2,
        primary=other,
        sync_sets=(SyncSet(primary=other, k=0, members=()),),
        electing=False,
        system_id="42",
        terms=terms,
    )
    state = State(
        settings=Settings(name="n1"),
        durable=Durable(incarnation=me, register=register),
        started_at=0.0,
        now=1.0,
    )
    state.postgres = Postgres(PgState.STANDBY, Position(2, 20), streaming=True, upstream_timeline=2)
    state.server.upstream, state.server.upstream_term = other, turned_to
    assert record_of(state).upstream_timeline == told


def test_a_new_primary_keeps_the_minimum_of_synchronous_standbys() -> None:
    """No standby is left, and commits that the primary acknowledged alone could be lost."""
    story = Story(2, minimum_k=1)
    story["n1"].kill()
    story.primary_is("n2", within=3.0)
    story.never_acknowledges("n2", for_seconds=2.0)
    story["n1"].start_agent()
    story.well()
    story.acknowledges("n2")

"""Tests when a migration from Patroni or back is refused, and which register and saved state an
accepted migration produces."""

from dataclasses import replace
from typing import Any

import pytest

from pgregent.core.cluster.lost_register import recreate_register_on_request
from pgregent.core.effects import WriteRegister
from pgregent.core.errors import Refused
from pgregent.core.failover.election import choose_winner
from pgregent.core.state.dcs import RegisterLoss
from pgregent.core.types.durable import Durable
from pgregent.core.types.record import Vote
from pgregent.core.types.register import Incarnation, Position, Register, SyncSet
from pgregent.core.wal.timelines import Rejoin, rejoin
from pgregent.migration.decisions.adoption import (
    DataDir,
    EndedTimeline,
    Join,
    NothingToDo,
    PatroniState,
    TakeOver,
    adopt,
    first_member,
    why_superseded,
)
from pgregent.migration.decisions.release import Release, Stopped, release
from pgregent.migration.decisions.standby_adoption import adopt_standby
from tests.rigs.sim.story import Story

NOW = 1_700_000_000.0
A, B = Incarnation(name="a", id="1"), Incarnation(name="b", id="2")
LINEAGE = (EndedTimeline(timeline=1, at_lsn=100), EndedTimeline(timeline=2, at_lsn=200))
TOLD = (
    EndedTimeline(timeline=1, at_lsn=100, why="first", at=5.0, successor="b"),
    EndedTimeline(timeline=2, at_lsn=200, why="second", at=6.0, successor="a"),
)
NO_WORD = PatroniState()
RUNNING = PatroniState(running=("b",))
WORD = PatroniState(system_id="7", primary="a", wal_end=300, history=TOLD)
PRIMARY = DataDir(system_id="7", timeline=3, is_standby=False, wal_end=300, lineage=LINEAGE)
STANDBY = DataDir(system_id="7", timeline=3, is_standby=True, wal_end=300, lineage=LINEAGE)


def taken_over(own: Durable | None = None, released: Register | None = None) -> TakeOver:
    found = adopt(own or Durable(incarnation=A), PRIMARY, WORD, released, now=NOW)
    assert isinstance(found, TakeOver)
    return found


REGISTER = taken_over().register
AFTER = replace(taken_over().durable, register=REGISTER)
HELD = replace(REGISTER, seq=REGISTER.seq + 1)
"""An agent has acted on the register since."""


def given_back(register: Register = REGISTER) -> Register:
    stopped = Stopped(timeline=register.term, clean=True, was_primary=True)
    own = Durable(incarnation=register.primary, register=register)
    found = release(own, stopped, register, live=(), patroni=NO_WORD)
    assert isinstance(found, Release)
    assert found.expected == register.seq
    return found.register


def test_the_adopted_primarys_term_is_its_timeline() -> None:
    found = taken_over()
    assert (found.expected, found.register.term, found.register.primary) == (0, 3, A)
    assert found.register.sync_sets == (SyncSet(primary=A, k=0, members=()),)
    assert found.register.system_id == "7"
    assert (found.durable.incarnation, found.durable.promoted) == (A, 3)
    assert found.durable.register is None, "it is not there yet"


def test_a_strict_primary_does_not_acknowledge_alone_after_adoption() -> None:
    found = adopt(Durable(incarnation=A), PRIMARY, WORD, None, now=NOW, strict=True)
    assert isinstance(found, TakeOver) and found.register.sync_sets == (
        SyncSet(primary=A, k=0, members=(), strict=True),
    )


def test_patronis_timeline_history_is_kept() -> None:
    terms = [(t.term, t.parent, t.start, t.primary.name, t.why) for t in REGISTER.terms]
    assert terms == [
        (1, 0, 0, "unknown", ""),
        (2, 1, 100, "b", "first"),
        (3, 2, 200, "a", "a was adopted from Patroni"),
    ]
    assert all(t.primary not in (A, B) for t in REGISTER.terms[:-1]), "names, and no members"


@pytest.mark.parametrize(
    ("position", "wanted"),
    [
        (Position(3, 999), Rejoin.FOLLOW),
        (Position(2, 200), Rejoin.FOLLOW),
        (Position(2, 201), Rejoin.REWIND),
        (Position(1, 100), Rejoin.FOLLOW),
        (Position(1, 101), Rejoin.REWIND),
    ],
)
def test_wal_of_an_earlier_timeline_is_distinguished_from_diverged_wal(
    position: Position, wanted: Rejoin
) -> None:
    assert rejoin(REGISTER, position) is wanted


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


def test_seq_and_round_exceed_those_before_an_earlier_release() -> None:
    """An agent with a copy of then would take a lower one for a loss, and write its own again."""
    before = replace(given_back(), seq=int(NOW * 1000) + 50, round=int(NOW * 1000) + 60)
    found = taken_over(released=before)
    assert found.expected == before.seq
    assert found.register.seq > before.round < found.register.round
    assert not found.register.released


@pytest.mark.parametrize(
    ("word", "data", "register", "why"),
    [
        ({"running": ("b",)}, {}, None, "Patroni still runs in this scope: found the keys of b"),
        ({"running": ("b",)}, {}, REGISTER, "Patroni still runs"),
        ({"system_id": ""}, {}, None, "the key `initialize` is missing"),
        ({}, {"system_id": "8"}, None, "system identifier 8, and the cluster in this scope has 7"),
        ({}, {"system_id": "8"}, REGISTER, "system identifier 8"),
        ({"primary": "b"}, {"is_standby": True}, None, "adopt the primary first: it is b"),
        (
            {
                "primary": "",
                "history": (EndedTimeline(timeline=2, at_lsn=1, why="", at=0.0, successor="b"),),
            },
            {"is_standby": True},
            None,
            "adopt the primary first: it is b",
        ),
        ({}, {"is_standby": True}, None, "see `patronictl list`"),
        ({"primary": ""}, {}, None, "Patroni's keys `leader` and `sync` name no primary"),
        ({"leader": "b"}, {}, None, "Patroni's last primary is b (key `leader`)"),
        ({"primary": "b"}, {}, None, "Patroni's last primary is b (key `sync`)"),
        ({}, {"timeline": 2}, None, "on timeline 2, but Patroni's key `history` shows time"),
        ({}, {"wal_end": 0}, None, "neither running nor shut down cleanly"),
        ({}, {"wal_end": 299}, None, "ends 1 bytes before the position in Patroni's key `status`"),
    ],
)
def test_unsafe_adoptions_are_rejected(
    word: dict[str, Any], data: dict[str, Any], register: Register | None, why: str
) -> None:
    with pytest.raises(Refused) as refused:
        adopt(
            Durable(incarnation=A),
            replace(PRIMARY, **data),
            replace(WORD, **word),
            register,
            now=NOW,
        )
    assert why in str(refused.value)


def test_an_interrupted_adoption_resumes_from_any_step() -> None:
    first = taken_over()
    assert taken_over(first.durable) == first, "the register was not written"
    again = adopt(first.durable, PRIMARY, WORD, first.register, now=NOW + 1)
    assert again == replace(first, expected=first.register.seq), "it was, and that is not on disk"
    assert isinstance(adopt(AFTER, PRIMARY, WORD, first.register, now=NOW + 1), NothingToDo)


def test_two_hosts_are_not_both_adopted_as_the_primary() -> None:
    with pytest.raises(Refused, match="a primary's, on timeline 3, but the cluster's primary is a"):
        adopt(Durable(incarnation=B), PRIMARY, WORD, REGISTER, now=NOW)


def test_a_primary_without_its_state_directory_is_not_adopted_again() -> None:
    with pytest.raises(Refused, match="its state directory is missing"):
        adopt(Durable(incarnation=Incarnation(name="a", id="9")), PRIMARY, WORD, REGISTER, now=NOW)


def test_a_standby_joins() -> None:
    assert adopt(Durable(incarnation=B), STANDBY, WORD, REGISTER, now=NOW) == Join(
        Durable(incarnation=B)
    )
    older = replace(STANDBY, timeline=2, lineage=LINEAGE[:1])
    assert isinstance(adopt(Durable(incarnation=B), older, WORD, REGISTER, now=NOW), Join)
    with pytest.raises(Refused, match="on timeline 4, past the primary's timeline 3"):
        adopt(Durable(incarnation=B), replace(STANDBY, timeline=4), WORD, REGISTER, now=NOW)
    there = Durable(incarnation=B, register=REGISTER)
    assert isinstance(adopt(there, STANDBY, WORD, REGISTER, now=NOW), NothingToDo)


def test_a_standby_of_another_timeline_of_the_same_number_is_refused() -> None:
    """PostgreSQL cannot tell them apart: it would stream, acknowledge, and never replay."""
    for lineage in (
        (EndedTimeline(timeline=1, at_lsn=100), EndedTimeline(timeline=2, at_lsn=199)),
        (EndedTimeline(timeline=1, at_lsn=200),),
    ):
        other = replace(STANDBY, lineage=lineage)
        with pytest.raises(Refused, match="timeline 3 is not the primary's: it forks from timel"):
            adopt(Durable(incarnation=B), other, WORD, REGISTER, now=NOW)
    earlier = replace(STANDBY, timeline=2, lineage=(EndedTimeline(timeline=1, at_lsn=99),))
    with pytest.raises(Refused, match="timeline 2 is not the primary's"):
        adopt(Durable(incarnation=B), earlier, WORD, REGISTER, now=NOW)
    unknown = replace(STANDBY, lineage=())
    assert isinstance(adopt(Durable(incarnation=B), unknown, WORD, REGISTER, now=NOW), Join), (
        "as in a backup"
    )
    # Where the term's promotion is not recorded yet, its start is a bound.
    rules = (SyncSet(primary=A, k=0, members=()), SyncSet(primary=B, k=0, members=()))
    promoting = replace(HELD, primary=B, sync_sets=rules)
    joins = adopt(
        Durable(incarnation=Incarnation(name="c", id="3")), other, WORD, promoting, now=NOW
    )
    assert isinstance(joins, Join)


@pytest.mark.parametrize(
    ("register", "why"),
    [
        (None, "register is missing from the DCS: start the agents"),
        (given_back(), "run `pgregent release` here first"),
    ],
)
def test_a_member_from_an_earlier_adoption_is_not_overwritten(
    register: Register | None, why: str
) -> None:
    with pytest.raises(Refused, match=why):
        adopt(AFTER, PRIMARY, WORD, register, now=NOW)


LATER = (*TOLD, EndedTimeline(timeline=3, at_lsn=300, why="", at=0.0, successor="b"))


@pytest.mark.parametrize(
    ("register", "word", "who"),
    [
        (REGISTER, WORD, ""),
        (REGISTER, PatroniState(), ""),
        (REGISTER, replace(WORD, primary="b"), "b"),
        (REGISTER, replace(WORD, history=LATER), "a"),
        (
            REGISTER,
            replace(WORD, primary="", history=(EndedTimeline(timeline=3, at_lsn=300),)),
            "another host",
        ),
        # An asynchronous Patroni has led again.
        (REGISTER, replace(WORD, primary="", history=()), "another host"),
        # Once agents have acted, `sync` is theirs, and may be older than the register.
        (HELD, replace(WORD, primary="b"), ""),
        (replace(HELD, electing=True), replace(WORD, primary="b"), ""),
        (replace(HELD, term=4), replace(WORD, history=LATER), ""),
        # No agent has ever begun a timeline past the term.
        (HELD, replace(WORD, primary="b", history=LATER), "b"),
        (replace(HELD, electing=True), replace(WORD, primary="b", history=LATER), "b"),
        (replace(HELD, term=0, terms=()), WORD, ""),
    ],
)
def test_a_later_promotion_by_patroni_supersedes_the_register(
    register: Register, word: PatroniState, who: str
) -> None:
    found = why_superseded(register, word)
    assert bool(found) == bool(who)
    assert f"it has promoted {who} since" in found or not who


# --- a server that runs alone ---

ALONE = replace(PRIMARY, lineage=())


def test_a_standalone_server_becomes_the_first_member() -> None:
    found = first_member(Durable(incarnation=A), ALONE, NO_WORD, None, now=NOW)
    assert isinstance(found, TakeOver)
    register = found.register
    assert (found.expected, register.term, register.primary, register.system_id) == (0, 3, A, "7")
    assert (found.durable.promoted, register.sync_sets) == (
        3,
        (SyncSet(primary=A, k=0, members=()),),
    )
    assert register.why == "a was adopted as a standalone server"
    again = first_member(found.durable, ALONE, NO_WORD, register, now=NOW + 1)
    assert again == replace(found, expected=register.seq), "interrupted before it was on disk"
    done = first_member(replace(found.durable, register=register), ALONE, NO_WORD, register, now=1)
    assert isinstance(done, NothingToDo)


def test_the_primary_of_an_asynchronous_cluster_has_standbys() -> None:
    """A paused Patroni lets a former primary lead if that server still runs."""
    asynchronous = replace(WORD, primary="", leader="a")
    with pytest.raises(Refused, match="no standby streams from this server, so another host"):
        adopt(Durable(incarnation=A), PRIMARY, asynchronous, None, now=NOW)
    followed = replace(PRIMARY, followed=True)
    found = adopt(Durable(incarnation=A), followed, asynchronous, None, now=NOW)
    assert found == adopt(Durable(incarnation=A), PRIMARY, WORD, None, now=NOW)


@pytest.mark.parametrize(
    ("own", "data", "word", "register", "why"),
    [
        (
            Durable(incarnation=B),
            {},
            NO_WORD,
            REGISTER,
            "already has a pgregent cluster, with the primary a",
        ),
        (
            Durable(incarnation=A),
            {"system_id": "8"},
            NO_WORD,
            REGISTER,
            "already has a pgregent cluster",
        ),
        (Durable(incarnation=A), {}, WORD, None, "run `pgregent adopt` without --standalone"),
        (Durable(incarnation=A), {}, RUNNING, None, "run `pgregent adopt` without --standalone"),
        (
            Durable(incarnation=A),
            {},
            NO_WORD,
            given_back(),
            "run `pgregent adopt` without --standalone",
        ),
        (AFTER, {}, NO_WORD, None, "pgregent cluster, which is not in this DCS scope"),
        (
            Durable(incarnation=A),
            {"is_standby": True},
            NO_WORD,
            None,
            "is a standby's: run this on its prim",
        ),
        (
            Durable(incarnation=A),
            {"wal_end": 0},
            NO_WORD,
            None,
            "neither running nor shut down cleanly",
        ),
    ],
)
def test_a_server_that_is_not_standalone_is_rejected(
    own: Durable, data: dict[str, Any], word: PatroniState, register: Register | None, why: str
) -> None:
    with pytest.raises(Refused) as refused:
        first_member(own, replace(ALONE, **data), word, register, now=NOW)
    assert why in str(refused.value)


# --- the way back ---

STOPPED = Stopped(timeline=3, clean=True, was_primary=True)


def test_a_release_writes_a_newer_empty_register() -> None:
    found = given_back()
    assert (found.seq, found.term, found.released) == (REGISTER.seq + 1, 0, True)
    assert found.round == REGISTER.round
    assert found.system_id == "7"
    assert release(Durable(incarnation=B), STOPPED, found, live=(), patroni=NO_WORD) is None, (
        "files only"
    )


@pytest.mark.parametrize(
    ("own", "data", "register", "others", "why"),
    [
        (AFTER, STOPPED, HELD, {"live": ("b",)}, "agents of this cluster still run: b"),
        (AFTER, STOPPED, given_back(), {"live": ("b",)}, "agents of this cluster still run: b"),
        (AFTER, STOPPED, None, {}, "the DCS has no register"),
        (AFTER, STOPPED, HELD, {"patroni": RUNNING}, "Patroni already runs in this scope: b"),
        (AFTER, STOPPED, replace(HELD, electing=True), {}, "an election is in progress"),
        (Durable(incarnation=B, register=HELD), STOPPED, HELD, {}, "release the primary, a, first"),
        (AFTER, replace(STOPPED, clean=False), HELD, {}, "was not shut down cleanly as the"),
        (AFTER, replace(STOPPED, was_primary=False), HELD, {}, "was not shut down cleanly"),
        (AFTER, replace(STOPPED, timeline=2), HELD, {}, "was not shut down cleanly"),
    ],
)
def test_unsafe_releases_are_rejected(
    own: Durable, data: Stopped, register: Register | None, others: dict[str, Any], why: str
) -> None:
    with pytest.raises(Refused) as refused:
        release(own, data, register, **{"live": (), "patroni": NO_WORD, **others})
    assert why in str(refused.value)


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


def test_adoption_is_undone_before_any_agent_ran() -> None:
    """Whatever runs is Patroni's, and nothing of ours was ever in force."""
    unclean = Stopped(timeline=3, clean=False, was_primary=False)

    found = release(AFTER, unclean, REGISTER, live=(), patroni=RUNNING)
    assert found is not None and found.register.released
    with pytest.raises(Refused, match="release the primary, a, first"):
        release(Durable(incarnation=B), unclean, REGISTER, live=(), patroni=RUNNING)


OVERTAKEN = replace(WORD, primary="b", history=LATER, running=("b",))


@pytest.mark.parametrize(
    ("own", "register"),
    [(Durable(incarnation=B), REGISTER), (Durable(incarnation=B), HELD), (AFTER, None)],
)
def test_no_error_advises_moving_the_data_of_patronis_primary(
    own: Durable, register: Register | None
) -> None:
    there = replace(PRIMARY, timeline=4)
    with pytest.raises(Refused, match="it has promoted b since"):
        adopt(own, there, replace(OVERTAKEN, running=()), register, now=NOW)


@pytest.mark.parametrize("register", [HELD, replace(HELD, electing=True)])
@pytest.mark.parametrize(
    "own",
    [
        Durable(incarnation=A, register=HELD),
        Durable(incarnation=B, register=HELD),
        Durable(incarnation=B),
    ],
)
def test_adoption_is_undone_after_a_promotion_by_patroni(own: Durable, register: Register) -> None:
    """On any host, since the primary's may be lost; Patroni's keys stay."""
    unclean = Stopped(timeline=4, clean=False, was_primary=False)
    found = release(own, unclean, register, live=(), patroni=OVERTAKEN)
    assert found is not None and (found.expected, found.is_last_primary) == (register.seq, False)
    assert found.register.released and found.register.seq > register.seq
    with pytest.raises(Refused, match="agents of this cluster still run"):
        release(own, unclean, register, live=("c",), patroni=OVERTAKEN)


def test_adoption_is_undone_after_the_dcs_was_emptied_too() -> None:
    """An agent with a copy would restore the register, so it blocks the release too."""
    unclean = Stopped(timeline=4, clean=False, was_primary=False)
    found = release(
        Durable(incarnation=A, register=HELD), unclean, None, live=(), patroni=OVERTAKEN
    )
    assert found is not None and (found.expected, found.register.seq) == (0, HELD.seq + 1)
    with pytest.raises(Refused, match="the DCS has no register"):
        release(Durable(incarnation=A, register=HELD), unclean, None, live=(), patroni=WORD)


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


def test_the_first_host_of_a_standby_cluster_leads() -> None:
    led = adopt_standby(Durable(incarnation=B), STANDBY, WORD, given_back(), now=NOW)
    assert isinstance(led, TakeOver) and led.expected == given_back().seq
    assert (
        led.register.is_standby_cluster
        and led.register.primary == B
        and led.register.seq > led.expected
    )
    word = replace(WORD, history=())  # `adopt` empties this key.
    again = adopt_standby(Durable(incarnation=B), STANDBY, word, led.register, now=NOW)
    assert again == TakeOver(Durable(incarnation=B), led.register.seq, led.register)
    assert adopt_standby(Durable(incarnation=A), STANDBY, word, led.register, now=NOW) == Join(
        Durable(incarnation=A)
    )
    member = Durable(incarnation=B, register=led.register)
    assert isinstance(adopt_standby(member, STANDBY, word, led.register, now=NOW), NothingToDo)

    back = release(
        Durable(incarnation=A),
        Stopped(timeline=3, clean=True, was_primary=False),
        led.register,
        live=(),
        patroni=NO_WORD,
    )
    assert back is not None and back.register.is_released_to_patroni and not back.is_last_primary
    with pytest.raises(Refused, match="agents of this cluster still run: b"):
        release(
            member,
            Stopped(timeline=3, clean=True, was_primary=False),
            led.register,
            live=("b",),
            patroni=NO_WORD,
        )
    with pytest.raises(
        Refused, match="this standby cluster, and its keys show that it has promoted a"
    ):
        adopt_standby(member, STANDBY, WORD, led.register, now=NOW)
    assert why_superseded(led.register, WORD) and not why_superseded(led.register, WORD, promoted=3)


@pytest.mark.parametrize(
    ("data", "word", "why"),
    [
        (PRIMARY, WORD, "the data directory is a primary's, on timeline 3"),
        (replace(STANDBY, system_id="8"), WORD, "belongs to another cluster"),
        (STANDBY, RUNNING, "Patroni still runs in this scope: found the keys of b"),
    ],
)
def test_unsafe_adoptions_of_a_standby_cluster_are_rejected(
    data: DataDir, word: PatroniState, why: str
) -> None:
    with pytest.raises(Refused, match=why):
        adopt_standby(Durable(incarnation=A), data, word, None, now=NOW)

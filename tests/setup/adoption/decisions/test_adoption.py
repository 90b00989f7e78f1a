"""Which host `pgregent adopt` accepts as the primary or as a standby, and what it then writes."""

from dataclasses import replace
from typing import Any

import pytest

from pgregent.core.errors import Refused
from pgregent.core.types.durable import Durable
from pgregent.core.types.register import Incarnation, Position, Register, SyncSet
from pgregent.core.wal.timelines import MAX_TERMS, Rejoin, rejoin
from pgregent.setup.adoption.decisions.adoption import (
    DataDir,
    EndedTimeline,
    Join,
    NothingToDo,
    PatroniState,
    TakeOver,
    adopt,
    why_superseded,
)
from tests.setup.adoption.decisions.facts import (
    ADOPTED,
    B_PROMOTED,
    IN_USE,
    KEYS,
    LINEAGE,
    MEMBER_A,
    MEMBER_B,
    NEW_A,
    NEW_B,
    NO_KEYS,
    NOW,
    PRIMARY,
    RELEASED,
    STANDBY,
    STANDBY_CLUSTER,
    A,
    B,
)


def take_over(
    data: DataDir = PRIMARY,
    keys: PatroniState = KEYS,
    register: Register | None = None,
    **options: bool,
) -> TakeOver:
    plan = adopt(NEW_A, data, keys, register, now=NOW, **options)
    assert isinstance(plan, TakeOver)
    return plan


def refusal(own: Durable, data: DataDir, keys: PatroniState, register: Register | None) -> Refused:
    with pytest.raises(Refused) as raised:
        adopt(own, data, keys, register, now=NOW)
    return raised.value


def test_the_last_primary_keeps_its_role_its_timeline_and_patronis_slot_names() -> None:
    plan = take_over()
    register = plan.register
    assert (plan.expected, register.primary, register.term, register.system_id) == (0, A, 3, "7")
    assert register.sync_sets == (SyncSet(primary=A, k=0, members=()),)
    assert register.plain_slots and not register.electing and not register.released
    assert plan.durable == replace(NEW_A, promoted=3)


def test_a_strict_primary_does_not_commit_alone() -> None:
    assert take_over(strict=True).register.sync_set.strict


def test_a_cluster_that_never_failed_over() -> None:
    register = take_over(
        replace(PRIMARY, timeline=1, lineage=()), replace(KEYS, history=())
    ).register
    assert [(term.term, term.parent, term.start) for term in register.terms] == [(1, 0, 0)]


def test_the_history_has_patronis_failovers() -> None:
    terms = take_over().register.terms
    assert [(term.term, term.primary.name, term.at) for term in terms] == [
        (1, "unknown", 0.0),
        (2, "b", 5.0),
        (3, "a", NOW),
    ]


@pytest.mark.parametrize(("timeline", "end"), [(1, 100), (2, 200)])
def test_a_standby_is_rewound_if_it_has_wal_past_the_end_of_its_timeline(
    timeline: int, end: int
) -> None:
    register = take_over().register
    assert rejoin(register, Position(timeline, end)) is Rejoin.FOLLOW
    assert rejoin(register, Position(timeline, end + 1)) is Rejoin.REWIND


def test_a_long_history_keeps_its_newest_terms() -> None:
    lineage = tuple(EndedTimeline(timeline=n, at_lsn=n) for n in range(1, 100))
    terms = take_over(replace(PRIMARY, timeline=100, lineage=lineage)).register.terms
    assert (len(terms), terms[-1].term) == (MAX_TERMS, 100)


@pytest.mark.parametrize("field", ["seq", "round"])
def test_a_new_register_is_newer_than_a_released_one_even_if_the_clock_is_behind(
    field: str,
) -> None:
    """An agent with an old copy would take a lower number for data loss in the DCS."""
    ahead = 2 * RELEASED.seq
    released = replace(RELEASED, **{field: ahead})
    plan = take_over(register=released)
    assert plan.expected == released.seq
    assert plan.register.seq > ahead and plan.register.round > ahead


def test_a_new_register_is_newer_than_one_that_was_deleted() -> None:
    later = adopt(NEW_A, PRIMARY, KEYS, None, now=NOW + 60)
    assert isinstance(later, TakeOver) and later.register.seq > RELEASED.seq


@pytest.mark.parametrize(
    ("keys", "data", "code"),
    [
        ({"running": ("b",)}, {}, "patroni_runs"),
        ({}, {"system_id": "8"}, "wrong_cluster"),
        ({}, {"is_standby": True}, "primary_first"),
        ({"primary": "b"}, {}, "primary_first"),
        ({"leader": "b"}, {}, "primary_first"),
        ({"leader": "a", "primary": "b"}, {}, "primary_first"),
        ({"primary": ""}, {"followed": True}, "primary_unknown"),
        ({"primary": "", "leader": "a"}, {}, "primary_unknown"),
        ({}, {"timeline": 2}, "lacks_commits"),
        ({}, {"wal_end": 299}, "lacks_commits"),
        ({"wal_end": 0}, {"wal_end": 0}, "unclean_shutdown"),
    ],
    ids=str,
)
def test_a_host_that_may_lack_commits_is_not_adopted_as_the_primary(
    keys: dict[str, Any], data: dict[str, Any], code: str
) -> None:
    assert refusal(NEW_A, replace(PRIMARY, **data), replace(KEYS, **keys), None).code == code


def test_a_scope_without_a_patroni_cluster() -> None:
    assert "`initialize`" in str(refusal(NEW_A, PRIMARY, NO_KEYS, None))


def test_an_asynchronous_primary_is_proven_by_the_leader_key_and_a_standby() -> None:
    keys = replace(KEYS, primary="", leader="a")
    assert take_over(replace(PRIMARY, followed=True), keys) == take_over()


@pytest.mark.parametrize(
    ("keys", "named"),
    [
        ({"leader": "c", "primary": "d"}, "c"),
        ({"primary": "d"}, "d"),
        ({"primary": ""}, "a"),
        ({"primary": "", "history": ()}, None),
        ({"primary": "b"}, None),
    ],
)
def test_a_standby_is_told_which_host_to_adopt_first(
    keys: dict[str, Any], named: str | None
) -> None:
    text = str(refusal(NEW_B, STANDBY, replace(KEYS, **keys), None))
    assert text.endswith(f" {named}") if named else "patronictl" in text


def test_an_interrupted_adoption_continues_with_the_same_register() -> None:
    saved = take_over().durable
    assert adopt(saved, PRIMARY, KEYS, ADOPTED, now=NOW + 1) == TakeOver(
        saved, ADOPTED.seq, ADOPTED
    )


def test_a_member_is_not_adopted_again() -> None:
    assert isinstance(adopt(MEMBER_A, PRIMARY, KEYS, IN_USE, now=NOW), NothingToDo)
    assert isinstance(adopt(MEMBER_B, STANDBY, KEYS, IN_USE, now=NOW), NothingToDo)


def test_a_primary_that_has_lost_its_state_directory_is_refused() -> None:
    own = Durable(incarnation=Incarnation(name="a", id="9"))
    assert "state directory" in str(refusal(own, PRIMARY, KEYS, IN_USE))


def test_a_members_state_is_not_overwritten() -> None:
    assert "start the agents" in str(refusal(MEMBER_A, PRIMARY, KEYS, None))
    assert "`pgregent release`" in str(refusal(MEMBER_A, PRIMARY, KEYS, RELEASED))


@pytest.mark.parametrize(
    "data",
    [{}, {"timeline": 2, "lineage": LINEAGE[:1]}, {"timeline": 1, "lineage": ()}, {"lineage": ()}],
)
def test_a_standby_on_one_of_the_primarys_timelines_joins(data: dict[str, Any]) -> None:
    assert adopt(NEW_B, replace(STANDBY, **data), KEYS, IN_USE, now=NOW) == Join(NEW_B)


def test_a_standby_joins_without_patronis_keys_or_its_own_timeline_in_the_register() -> None:
    register = replace(IN_USE, terms=IN_USE.terms[-1:])
    behind = replace(STANDBY, timeline=2, lineage=LINEAGE[:1])
    assert adopt(NEW_B, behind, NO_KEYS, register, now=NOW) == Join(NEW_B)


FORKED_EARLIER = {"lineage": (LINEAGE[0], EndedTimeline(timeline=2, at_lsn=199))}
PAST_TIMELINE_FORKED_EARLIER = {"timeline": 2, "lineage": (EndedTimeline(timeline=1, at_lsn=99),)}


@pytest.mark.parametrize(
    ("data", "code"),
    [
        ({"system_id": "8"}, "wrong_cluster"),
        ({"is_standby": False}, "not_standby"),
        ({"timeline": 4}, "diverged"),
        (FORKED_EARLIER, "diverged"),
        ({"lineage": (EndedTimeline(timeline=1, at_lsn=200),)}, "diverged"),
        (PAST_TIMELINE_FORKED_EARLIER, "diverged"),
    ],
)
def test_a_host_with_other_wal_than_the_primarys_does_not_join(
    data: dict[str, Any], code: str
) -> None:
    assert refusal(NEW_B, replace(STANDBY, **data), KEYS, IN_USE).code == code


def test_during_a_promotion_only_the_forks_of_earlier_timelines_are_known() -> None:
    promoting = replace(IN_USE, sync_sets=(SyncSet(primary=B, k=0, members=()), IN_USE.sync_set))
    assert adopt(NEW_B, replace(STANDBY, **FORKED_EARLIER), KEYS, promoting, now=NOW) == Join(NEW_B)
    diverged = replace(STANDBY, **PAST_TIMELINE_FORKED_EARLIER)
    assert refusal(NEW_B, diverged, KEYS, promoting).code == "diverged"


@pytest.mark.parametrize(("own", "register"), [(NEW_B, IN_USE), (MEMBER_A, None)])
def test_nothing_is_adopted_after_patroni_has_promoted_another_host(
    own: Durable, register: Register | None
) -> None:
    assert refusal(own, replace(PRIMARY, timeline=4), B_PROMOTED, register).code == "superseded"


@pytest.mark.parametrize(
    ("register", "keys", "is_superseded"),
    [
        (ADOPTED, KEYS, False),
        (ADOPTED, NO_KEYS, False),
        (ADOPTED, PatroniState(primary="b"), True),
        # An asynchronous Patroni removes the key `sync` before it promotes.
        (ADOPTED, replace(KEYS, primary=""), True),
        # Agents write the key `sync` too, and it may be older than the register.
        (IN_USE, replace(KEYS, primary="b"), False),
        (IN_USE, B_PROMOTED, True),
        (replace(IN_USE, term=4), B_PROMOTED, False),
        (RELEASED, B_PROMOTED, False),
        (STANDBY_CLUSTER, replace(KEYS, history=()), False),
        (STANDBY_CLUSTER, KEYS, True),
    ],
)
def test_patronis_keys_show_a_later_promotion(
    register: Register, keys: PatroniState, is_superseded: bool
) -> None:
    assert bool(why_superseded(register, keys)) == is_superseded


def test_a_members_own_promotion_does_not_supersede_a_standby_cluster() -> None:
    assert not why_superseded(STANDBY_CLUSTER, KEYS, promoted=3)
    assert why_superseded(STANDBY_CLUSTER, KEYS, promoted=2)


def test_the_operator_is_told_which_host_patroni_has_promoted() -> None:
    assert "adopt b first" in why_superseded(IN_USE, B_PROMOTED)

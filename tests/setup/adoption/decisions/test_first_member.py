"""Which server `pgregent adopt --standalone` makes the first member of a cluster."""

from dataclasses import replace

import pytest

from pgregent.core.errors import Refused
from pgregent.core.types.durable import Durable
from pgregent.core.types.register import Handback, Register, SyncSet
from pgregent.setup.adoption.decisions.adoption import (
    DataDir,
    NothingToDo,
    PatroniState,
    TakeOver,
    first_member,
    resumed,
)
from tests.setup.adoption.decisions.facts import (
    ADOPTED,
    KEYS,
    MEMBER_A,
    NEW_A,
    NEW_B,
    NO_KEYS,
    NOW,
    PRIMARY,
    RELEASED,
    STANDBY,
    A,
)


def test_the_server_becomes_the_primary_on_its_own_timeline() -> None:
    plan = first_member(NEW_A, PRIMARY, NO_KEYS, None, now=NOW)
    assert isinstance(plan, TakeOver)
    assert (plan.expected, plan.register.term, plan.durable.promoted) == (0, 3, 3)
    assert plan.register.sync_sets == (SyncSet(primary=A, k=0, members=()),)


def test_a_second_run_completes_the_first_or_does_nothing() -> None:
    assert resumed(NEW_A, PRIMARY.system_id, ADOPTED) == TakeOver(NEW_A, ADOPTED.seq, ADOPTED)
    assert isinstance(resumed(MEMBER_A, PRIMARY.system_id, ADOPTED), NothingToDo)


def test_no_other_register_is_resumed() -> None:
    assert resumed(NEW_A, PRIMARY.system_id, None) is None
    assert resumed(NEW_A, PRIMARY.system_id, replace(ADOPTED, released=True)) is None
    assert resumed(NEW_B, PRIMARY.system_id, ADOPTED) is None
    assert resumed(NEW_A, "8", ADOPTED) is None


@pytest.mark.parametrize(
    "released",
    [
        replace(RELEASED, stored_handback=Handback(member="a", as_plain=True)),
        replace(RELEASED, why="the cluster was released as a plain server on a"),
    ],
    ids=["by this release", "by 0.7"],
)
def test_a_server_that_was_released_as_a_plain_one_can_be_adopted_again(released: Register) -> None:
    plan = first_member(NEW_A, PRIMARY, KEYS, released, now=NOW)
    assert plan.expected == released.seq < plan.register.seq
    for data, keys in (
        (replace(PRIMARY, system_id="8"), KEYS),
        (PRIMARY, PatroniState(running=("b",))),
    ):
        with pytest.raises(Refused, match="Patroni"):
            first_member(NEW_A, data, keys, released, now=NOW)


@pytest.mark.parametrize(
    ("own", "data", "keys", "register", "remedy"),
    [
        (NEW_B, PRIMARY, NO_KEYS, ADOPTED, "primary a: choose another scope"),
        (NEW_A, replace(PRIMARY, system_id="8"), NO_KEYS, ADOPTED, "choose another scope"),
        (NEW_A, PRIMARY, KEYS, None, "without --standalone"),
        (NEW_A, PRIMARY, NO_KEYS, RELEASED, "without --standalone"),
        (MEMBER_A, PRIMARY, NO_KEYS, None, "DATA_DIR.pgregent"),
        (NEW_A, STANDBY, NO_KEYS, None, "pg_ctl promote"),
        (NEW_A, replace(PRIMARY, wal_end=0), NO_KEYS, None, "pg_ctl start"),
    ],
)
def test_a_server_or_a_scope_that_is_in_use_is_refused_with_a_remedy(
    own: Durable, data: DataDir, keys: PatroniState, register: Register | None, remedy: str
) -> None:
    with pytest.raises(Refused, match=remedy):
        first_member(own, data, keys, register, now=NOW)

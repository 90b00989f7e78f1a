"""Which server `pgregent adopt --standalone` makes the first member of a cluster."""

from dataclasses import replace

import pytest

from pgregent.core.errors import Refused
from pgregent.core.types.durable import Durable
from pgregent.core.types.register import Register, SyncSet
from pgregent.migration.decisions.adoption import (
    DataDir,
    NothingToDo,
    PatroniState,
    TakeOver,
    first_member,
)
from tests.migration.decisions.facts import (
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
    resumed = first_member(NEW_A, PRIMARY, NO_KEYS, ADOPTED, now=NOW + 1)
    assert resumed == TakeOver(NEW_A, ADOPTED.seq, ADOPTED)
    assert isinstance(first_member(MEMBER_A, PRIMARY, NO_KEYS, ADOPTED, now=NOW), NothingToDo)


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

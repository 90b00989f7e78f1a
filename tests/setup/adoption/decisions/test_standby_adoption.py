"""How `pgregent adopt` takes over the members of a Patroni standby cluster."""

from dataclasses import replace

import pytest

from pgregent.core.errors import Refused
from pgregent.core.types.register import Register
from pgregent.setup.adoption.decisions.adoption import (
    DataDir,
    Join,
    NothingToDo,
    PatroniState,
    TakeOver,
)
from pgregent.setup.adoption.decisions.standby_adoption import adopt_standby
from tests.setup.adoption.decisions.facts import (
    NEW_A,
    NEW_B,
    NOW,
    PRIMARY,
    RELEASED,
    STANDBY,
    STANDBY_CLUSTER,
    B,
)

KEYS = PatroniState(system_id="7")


@pytest.mark.parametrize(("before", "expected"), [(None, 0), (RELEASED, RELEASED.seq)])
def test_the_first_host_becomes_the_leader(before: Register | None, expected: int) -> None:
    plan = adopt_standby(NEW_B, STANDBY, KEYS, before, now=NOW)
    assert isinstance(plan, TakeOver)
    assert plan.register.is_standby_cluster and plan.register.primary == B
    assert plan.register.seq > plan.expected == expected


def test_the_other_hosts_join() -> None:
    assert adopt_standby(NEW_B, STANDBY, KEYS, STANDBY_CLUSTER, now=NOW) == Join(NEW_B)


def test_a_second_run_completes_the_first_or_does_nothing() -> None:
    resumed = adopt_standby(NEW_A, STANDBY, KEYS, STANDBY_CLUSTER, now=NOW)
    assert resumed == TakeOver(NEW_A, STANDBY_CLUSTER.seq, STANDBY_CLUSTER)
    member = replace(NEW_A, register=STANDBY_CLUSTER)
    assert isinstance(adopt_standby(member, STANDBY, KEYS, STANDBY_CLUSTER, now=NOW), NothingToDo)


@pytest.mark.parametrize(
    ("data", "keys", "code"),
    [
        (PRIMARY, KEYS, "not_standby"),
        (replace(STANDBY, system_id="8"), KEYS, "wrong_cluster"),
        (STANDBY, replace(KEYS, running=("b",)), "patroni_runs"),
    ],
)
def test_an_unsafe_adoption_is_refused(data: DataDir, keys: PatroniState, code: str) -> None:
    with pytest.raises(Refused) as raised:
        adopt_standby(NEW_A, data, keys, None, now=NOW)
    assert raised.value.code == code

"""Which host may give the cluster back to Patroni, and which register it leaves."""

from dataclasses import replace
from typing import Any

import pytest

from pgregent.core.errors import Refused
from pgregent.core.types.durable import Durable
from pgregent.core.types.register import NOBODY, Register
from pgregent.setup.adoption.decisions.adoption import PatroniState
from pgregent.setup.adoption.decisions.release import Release, Stopped, is_released_on, release
from tests.setup.adoption.decisions.facts import (
    ADOPTED,
    B_PROMOTED,
    IN_USE,
    KEYS,
    MEMBER_A,
    MEMBER_B,
    NEW_A,
    NEW_B,
    NO_KEYS,
    RELEASED,
    STANDBY_CLUSTER,
)

CLEAN = Stopped(timeline=3, clean=True, was_primary=True)
UNCLEAN = Stopped(timeline=3, clean=False, was_primary=False)
RUNNING = replace(KEYS, running=("b",))


def decide(
    own: Durable = MEMBER_A,
    data: Stopped = CLEAN,
    register: Register | None = IN_USE,
    live: tuple[str, ...] = (),
    patroni: PatroniState = KEYS,
) -> Release | None:
    return release(own, data, register, live=live, patroni=patroni)


def test_the_primary_leaves_a_newer_register_under_which_nobody_is_elected() -> None:
    plan = decide()
    assert plan is not None
    assert (plan.expected, plan.is_last_primary) == (IN_USE.seq, True)
    register = plan.register
    assert register.is_released_to_patroni and not register.electing
    assert (register.seq, register.primary, register.system_id) == (IN_USE.seq + 1, NOBODY, "7")


def test_either_release_can_tell_which_member_was_the_last_primary() -> None:
    plan = decide()
    assert plan is not None
    reworded = replace(plan.register, why="given back")
    as_by_0_7 = replace(plan.register, stored_handback=None)
    for register in (reworded, as_by_0_7):
        assert is_released_on(register, "a") and not is_released_on(register, "b")
    assert plan.register.why.endswith(" on a"), "0.7 reads this"


def test_the_other_hosts_then_write_nothing() -> None:
    assert decide(MEMBER_B, UNCLEAN, RELEASED) is None


@pytest.mark.parametrize(
    ("changes", "code"),
    [
        ({"live": ("b",)}, "still_running"),
        ({"live": ("b",), "register": RELEASED}, "still_running"),
        ({"register": None}, "no_register"),
        ({"register": None, "own": NEW_A}, "no_register"),
        ({"patroni": RUNNING}, "patroni_runs"),
        ({"register": replace(IN_USE, electing=True)}, "no_primary"),
        ({"register": replace(IN_USE, term=0)}, "no_primary"),
        ({"own": MEMBER_B}, "primary_first"),
        ({"own": NEW_B, "register": ADOPTED}, "primary_first"),
        ({"data": replace(CLEAN, clean=False)}, "unclean_shutdown"),
        ({"data": replace(CLEAN, was_primary=False)}, "unclean_shutdown"),
        ({"data": replace(CLEAN, timeline=2)}, "unclean_shutdown"),
    ],
)
def test_a_release_that_could_lose_commits_is_refused(changes: dict[str, Any], code: str) -> None:
    with pytest.raises(Refused) as raised:
        decide(**changes)
    assert raised.value.code == code


@pytest.mark.parametrize(
    ("own", "register", "patroni"),
    [
        pytest.param(MEMBER_A, ADOPTED, RUNNING, id="no agent has run"),
        pytest.param(MEMBER_A, IN_USE, B_PROMOTED, id="the former primary"),
        pytest.param(NEW_B, IN_USE, B_PROMOTED, id="Patroni's new primary"),
        pytest.param(NEW_B, STANDBY_CLUSTER, NO_KEYS, id="a standby cluster"),
    ],
)
def test_no_shutdown_is_needed_if_no_agents_primary_has_the_last_commits(
    own: Durable, register: Register, patroni: PatroniState
) -> None:
    plan = decide(own, UNCLEAN, register, patroni=patroni)
    assert plan is not None and plan.register.is_released_to_patroni
    assert (plan.expected, plan.is_last_primary) == (register.seq, False)


def test_a_lost_register_is_released_too_so_that_no_agent_restores_it() -> None:
    plan = decide(data=UNCLEAN, register=None, patroni=B_PROMOTED)
    assert plan is not None and (plan.expected, plan.register.seq) == (0, IN_USE.seq + 1)

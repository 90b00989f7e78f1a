"""Tests in the lease model that an old primary serves for at most one lease after a new one has
begun to serve, and that the search finds each injected bug."""

from typing import Any

import pytest
from bfs import search
from lease import Bug, Lease, Rule

pytestmark = pytest.mark.slow

ALONE, ONLY_B, ONLY_C = Rule(0), Rule(1, (0,)), Rule(1, (1,))
FREE, FREE_B, FREE_C = Rule(0, (0, 1), 2), Rule(0, (0,), 2), Rule(0, (1,), 2)
"""Commits wait for no standby, and each member may be elected without the primary's WAL."""
FREE_B_LONGER = Rule(0, (0,), 4)
ANY_1, ANY_2, ANY_2_OF_3 = Rule(1, (0, 1)), Rule(2, (0, 1)), Rule(2, (0, 1, 2))

# Every one with any number of elections and cancellations, questions and answers; lease: 2 ticks.
BOUNDS: list[dict[str, Any]] = [
    {"rules": (ONLY_B,), "suspends": True},
    {"rules": (ANY_1,), "suspends": True, "dcs": False},
    {"rules": (ANY_2,), "suspends": True, "dcs": False},
    {"rules": (ONLY_B, ONLY_C), "changes": 1, "dcs": False},
    {"rules": (ALONE, ONLY_B), "changes": 2},
    {"rules": (FREE_B,), "suspends": True},
    {"rules": (FREE,), "suspends": True, "dcs": False},
    {"rules": (FREE_B, FREE_C), "changes": 1, "dcs": False},
    {"rules": (FREE_B, ALONE), "changes": 2},
    {"rules": (FREE_B, ONLY_B), "changes": 2},
    {"rules": (FREE_B, FREE_B_LONGER), "changes": 2, "dcs": False},
]
WIDER: list[dict[str, Any]] = [
    {"rules": (ONLY_B,), "suspends": True, "lease": 4},
    {"rules": (ANY_2,), "suspends": True},
    {"rules": (ANY_2_OF_3,), "dcs": False},
    {"rules": (ANY_1, ANY_2, ONLY_C), "changes": 1},
    {"rules": (ALONE, ONLY_B, ONLY_C), "changes": 2},
    {"rules": (FREE,), "suspends": True, "lease": 3},
    {"rules": (FREE_B, FREE_C), "changes": 1},
    {"rules": (FREE_B, FREE_B_LONGER), "changes": 2, "suspends": True},
]

SUSPENDS = {"rules": (ONLY_B,), "suspends": True}
BUGS: dict[Bug, dict[str, Any]] = {
    Bug.COUNTED_FROM_THE_REPLY: {},
    Bug.GRANT_OF_ANY_TERM: {},
    Bug.GRANT_BY_A_SEALED_MEMBER: {},
    Bug.NEWEST_OF_K_GRANTS: {"rules": (ANY_2,)},
    Bug.GRANTS_UNDER_ANY_LISTED_RULE: {"rules": (ONLY_B, ONLY_C), "changes": 1},
    Bug.READ_OF_A_FOLLOWER: {},
    Bug.READ_OF_AN_ELECTION: {"rules": (FREE_B,)},
    Bug.DEADLINE_NOT_TOLD: {},
    Bug.DROP_BEFORE_THE_GUARD_IS_TOLD: {"rules": (ALONE, ONLY_B), "changes": 1},
    Bug.CLOCK_STOPS_IN_SUSPEND: SUSPENDS,
    Bug.COUNTED_FROM_WAKING_UP: SUSPENDS,
    Bug.APPOINTED_BEFORE_THE_LEASE_ENDS: {"rules": (FREE_B,)},
    Bug.APPOINTED_BY_OTHERS_THAN_THE_MEMBERS: {"rules": (FREE_B, FREE_C), "changes": 1},
    Bug.GRANT_OF_ONE_CANDIDATE: {"rules": (FREE,), "dcs": False},
    Bug.RESUMED_BY_ANY_REPLY: {"rules": (FREE_B,)},
    Bug.LONGER_LEASE_THAN_ALL_KNOW_OF: {"rules": (FREE_B, FREE_B_LONGER), "changes": 1},
}


@pytest.mark.parametrize(
    "bounds", [*BOUNDS, *(pytest.param(b, marks=pytest.mark.exhaustive) for b in WIDER)], ids=str
)
def test_the_protocol_holds(bounds: dict[str, Any]) -> None:
    model = Lease(**bounds)
    result = search([model.initial], model.actions, model.broken)
    print(bounds, result)
    assert result.complete, result
    assert result.broken is None, result


def test_known_limit_two_primaries_overlap_while_synchronous_mode_is_switched_on() -> None:
    """A fault of the protocol, which docs/safety.md names. While both sync sets are listed, one
    grant renews the primary's lease, but an election counts that lease from the first seal. Once
    this is fixed, these bounds belong into WIDER."""
    model = Lease(rules=(FREE, ANY_1, ALONE), changes=2)
    result = search([model.initial], model.actions, model.broken)
    assert result.broken == "acknowledges commits that the new primary lacks", result
    assert result.path[0] == "appends ANY 1 (b, c)", result


@pytest.mark.parametrize("bug", BUGS, ids=lambda m: m.name)
def test_an_injected_bug_is_found(bug: Bug) -> None:
    bounds: dict[str, Any] = {"rules": (ONLY_B,), **BUGS[bug]}
    model = Lease(bug, **bounds)
    result = search([model.initial], model.actions, model.broken, max_states=100_000)
    print(bug.name, result)
    assert result.broken, result
    assert result.path


def test_every_bug_is_tested() -> None:
    assert BUGS.keys() | {Bug.NONE} == set(Bug)

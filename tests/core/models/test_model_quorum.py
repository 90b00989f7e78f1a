"""Tests that the model of `ANY 2` among five nodes loses no commit within its bounds, and that the
search finds each injected bug."""

from typing import Any

import pytest
from bfs import search
from quorum import Bug, Quorum
from quorum_state import broken

pytestmark = pytest.mark.slow

# Every one with any number of crashes and restarts, and with everybody as slow as they like.
BOUNDS: list[dict[str, Any]] = [
    {"nodes": 5, "members": 4, "changes": 1},
    {"nodes": 5, "members": 2, "changes": 1, "writes": 0},
    {"nodes": 4, "members": 3, "changes": 1},
    {"nodes": 3, "members": 1, "changes": 3},
    {"nodes": 3, "members": 2, "changes": 1, "terms": 3, "writes": 0},
]
WIDER: list[dict[str, Any]] = [
    {"nodes": 3, "members": 2, "changes": 1, "terms": 3},
    {"nodes": 5, "members": 4, "changes": 2},
    {"nodes": 5, "members": 4, "changes": 0, "terms": 3},
    {"nodes": 4, "members": 3, "changes": 1, "terms": 3},
    {"nodes": 4, "members": 2, "changes": 3},
    {"nodes": 4, "members": 3, "changes": 2, "writes": 2},
]

THREE = {"nodes": 3, "members": 2}
BUGS: dict[Bug, dict[str, Any]] = {
    Bug.ONE_SEAL_TOO_FEW: {},
    Bug.SEALS_AS_IF_K_WERE_THE_LAST: {"nodes": 3, "members": 1},
    Bug.ONLY_THE_LAST_RULE_SATISFIED: {},
    Bug.RULES_TOGETHER_SATISFIED: THREE,
    Bug.TERM_BLIND: {**THREE, "terms": 3},
    Bug.RULES_REPLACED: {},
    Bug.RULES_REPLACED_AT_APPOINTMENT: {"changes": 0, "terms": 3},
    Bug.K_LOWERED_WITHOUT_CAS: {},
    Bug.DROP_BEFORE_BARRIER: {},
    Bug.DROP_AFTER_ONE_OF_K: {},
}


@pytest.mark.parametrize(
    "bounds", [*BOUNDS, *(pytest.param(b, marks=pytest.mark.exhaustive) for b in WIDER)], ids=str
)
def test_the_protocol_holds(bounds: dict[str, Any]) -> None:
    model = Quorum(**bounds)
    result = search([model.initial], model.actions, broken, max_states=6_000_000)
    print(bounds, result)
    assert result.complete, result
    assert result.broken is None, result


@pytest.mark.parametrize("bug", BUGS, ids=lambda m: m.name)
def test_an_injected_bug_is_found(bug: Bug) -> None:
    model = Quorum(bug, **BUGS[bug])
    result = search([model.initial], model.actions, broken, max_states=100_000)
    print(bug.name, result)
    assert result.broken, result
    assert result.path


def test_every_bug_is_tested() -> None:
    assert BUGS.keys() | {Bug.NONE} == set(Bug)

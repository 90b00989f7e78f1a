"""Tests that the switchover model loses no commit within its bounds, and that the search finds each
injected bug."""

from typing import Any

import pytest
from bfs import search
from quorum_state import broken
from switchover import Bug, Switchover

pytestmark = pytest.mark.slow

TWO: dict[str, Any] = {"nodes": 2, "k": 1, "members": 1, "changes": 0}
THREE: dict[str, Any] = {"nodes": 3, "k": 1, "members": 2, "changes": 0}

# Every one with any number of crashes, restarts, and elections at every step of the handover.
BOUNDS: list[dict[str, Any]] = [
    {**TWO, "terms": 3, "stops": 2},
    {**THREE, "writes": 2},
    {**THREE, "k": 2, "changes": 1, "writes": 0},
    {**THREE, "terms": 3, "writes": 0},
]
WIDER: list[dict[str, Any]] = [
    {**THREE, "terms": 3, "stops": 2},
    {**THREE, "terms": 3, "changes": 1, "writes": 0},
    {**THREE, "nodes": 4, "members": 3, "k": 2, "terms": 3, "writes": 0},
]


@pytest.mark.parametrize(
    "bounds", [*BOUNDS, *(pytest.param(b, marks=pytest.mark.exhaustive) for b in WIDER)], ids=str
)
def test_the_protocol_holds(bounds: dict[str, Any]) -> None:
    model = Switchover(**bounds)
    result = search([model.initial], model.actions, broken, max_states=6_000_000)
    print(bounds, result)
    assert result.complete, result
    assert result.broken is None, result


@pytest.mark.parametrize("bug", [m for m in Bug if m.value > 1], ids=lambda m: m.name)
def test_an_injected_bug_is_found(bug: Bug) -> None:
    model = Switchover(bug, **THREE, terms=3)
    result = search([model.initial], model.actions, broken, max_states=100_000)
    print(bug.name, result)
    assert result.broken, result
    assert result.path

"""Tests in the model of a restarted primary that data which was read through the entry point is
never lost, and that the search finds each injected bug."""

from typing import Any

import pytest
from bfs import search
from restart_gate import Bug, RestartGate

pytestmark = pytest.mark.slow

# Every one with any number of crashes and restarts.
BOUNDS: list[dict[str, Any]] = [
    {"n": 1, "k": 1, "writes": 3, "lsns": 8},
    {"n": 2, "k": 1, "lsns": 6},
    {"n": 2, "k": 2, "lsns": 6},
    {"n": 3, "k": 2},
]


@pytest.mark.parametrize("bounds", BOUNDS, ids=str)
def test_the_protocol_holds(bounds: dict[str, Any]) -> None:
    model = RestartGate(**bounds)
    result = search([model.initial], model.actions, model.broken)
    print(bounds, result)
    assert result.complete, result
    assert result.broken is None, result


@pytest.mark.parametrize("bug", [m for m in Bug if m.value > 1], ids=lambda m: m.name)
def test_an_injected_bug_is_found(bug: Bug) -> None:
    model = RestartGate(bug, n=2, k=1)
    result = search([model.initial], model.actions, model.broken, max_states=100_000)
    print(bug.name, result)
    assert result.broken, result
    assert result.path

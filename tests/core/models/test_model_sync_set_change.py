"""Tests that the model of a sync set change loses no commit within its bounds, and that the search
finds each injected bug."""

from typing import Any

import pytest
from bfs import search
from sync_set_change import Bug, SyncSetChange
from sync_set_change_state import ANY_1, ANY_2, THREE, broken, show

pytestmark = pytest.mark.slow

EMPTY, ONLY_B, ONLY_C = ANY_1[:3]

# Every one with any number of crashes and restarts at every step, and with a CAS that lands late.
BOUNDS: list[dict[str, Any]] = [
    {"rules": ANY_1, "changes": 1, "writes": 2, "barriers": 2},
    {"rules": ANY_2, "changes": 1, "writes": 2, "barriers": 2},
    {"rules": (EMPTY, ONLY_B, ONLY_C), "changes": 2, "writes": 1, "barriers": 2},
    {"rules": (ONLY_B, *ANY_2[2:]), "changes": 2, "writes": 1, "barriers": 2},
    {"rules": (EMPTY, ONLY_B, ANY_2[-1]), "changes": 2, "writes": 1, "barriers": 2},
    {"rules": THREE, "changes": 1, "writes": 1, "barriers": 1},
]
WIDER: list[dict[str, Any]] = [
    {"rules": THREE, "changes": 2, "writes": 1, "barriers": 1},
    {"rules": ANY_2, "changes": 2, "writes": 1, "barriers": 2},
]

BUGS: dict[Bug, dict[str, Any]] = {
    Bug.NAMES_BEFORE_CAS: {},
    Bug.RULES_REPLACED: {},
    Bug.DROP_BEFORE_BARRIER: {},
    Bug.BARRIER_BEFORE_RELOAD: {},
    Bug.NO_CHECKPOINT: {},
    Bug.CHECKPOINT_DUE_FORGOTTEN: {"changes": 2},
    Bug.MIXTURE_NOT_LISTED: {"rules": ANY_2},
    Bug.MIXTURE_OF_THE_LAST_TWO: {"rules": THREE, "changes": 2, "barriers": 1},
    Bug.STALE_WALSENDER_LEFT: {"rules": ANY_2},
    Bug.STALE_WALSENDER_OF_A_DROPPED_RULE: {
        "rules": (EMPTY, ONLY_B, ANY_2[-1]),
        "changes": 2,
    },
    Bug.OLD_NAMES_AT_RESTART: {},
    Bug.LOST_CAS_TAKEN_AS_FAILED: {"rules": (ONLY_B, ONLY_C)},
    Bug.UNDONE_BY_DROPPING_THE_NEWER: {},
}
HARMLESS = (Bug.RESTART_WITHOUT_CAS, Bug.RESTART_FROM_OWN_COPY)


def title(bounds: dict[str, Any]) -> str:
    rules = ", ".join(show(rule) for rule in bounds["rules"])
    return f"{rules}; " + ", ".join(f"{k} {v}" for k, v in bounds.items() if k != "rules")


@pytest.mark.parametrize(
    "bounds", [*BOUNDS, *(pytest.param(b, marks=pytest.mark.exhaustive) for b in WIDER)], ids=title
)
def test_the_protocol_holds(bounds: dict[str, Any]) -> None:
    model = SyncSetChange(**bounds)
    result = search(model.initial, model.actions, broken, max_states=6_000_000)
    print(title(bounds), result)
    assert result.complete, result
    assert result.broken is None, result


@pytest.mark.parametrize("bug", BUGS, ids=lambda m: m.name)
def test_an_injected_bug_is_found(bug: Bug) -> None:
    bounds: dict[str, Any] = {"changes": 1, "writes": 1, "barriers": 2, **BUGS[bug]}
    model = SyncSetChange(bug, **bounds)
    result = search(model.initial, model.actions, broken, max_states=300_000)
    print(bug.name, result)
    assert result.broken, result
    assert result.path


@pytest.mark.parametrize("bug", HARMLESS, ids=lambda m: m.name)
def test_harmless_variants_lose_nothing(bug: Bug) -> None:
    """Names follow the last sync set of a register that was seen: an older one lists no less.

    So a restart loses nothing when a CAS lands after its read, or when it reads only its own copy.
    The CAS of its own is for what is not in this model: to be told that it was superseded.
    """
    model = SyncSetChange(bug, changes=1, writes=1, barriers=2)
    result = search(model.initial, model.actions, broken)
    print(bug.name, result)
    assert result.complete, result
    assert result.broken is None, result


def test_every_bug_is_tested() -> None:
    assert BUGS.keys() | {*HARMLESS, Bug.NONE} == set(Bug)

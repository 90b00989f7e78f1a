"""Tests in the model of sites that, while the primary reports protection against the loss of its
site, the other sites have every commit and can elect a primary."""

from typing import Any

import pytest
from bfs import search
from sites import Bug, Sites

BOUNDS: list[tuple[str, dict[str, Any]]] = [
    ("abc", {"moves": 1}),
    ("aab", {"moves": 1}),
    ("aabb", {"moves": 1}),
    ("aaab", {"k": 2}),
    ("aAbB", {}),
    ("aabbc", {}),
    ("aabbc", {"k": 2, "losses": 1}),
]
BUGS: dict[Bug, tuple[str, dict[str, Any]]] = {
    Bug.ANY_STANDBY_CONFIRMS: ("aab", {}),
    Bug.ALL_LOCAL_STANDBYS_FILL_THE_COUNT: ("aaab", {"k": 2}),
    Bug.UNKNOWN_SITE_IS_REMOTE: ("aAb", {}),
    Bug.FIRST_SET_CHOSEN_FOR_THE_OLD_PRIMARY: ("abbc", {}),
    Bug.ONLY_THE_LAST_SET_JUDGED: ("aab", {}),
    Bug.ONE_REMOTE_MEMBER_IS_ENOUGH: ("abb", {"moves": 1}),
    Bug.DROP_BEFORE_BARRIER: ("aab", {}),
}


@pytest.mark.slow
@pytest.mark.parametrize(("layout", "bounds"), BOUNDS, ids=str)
def test_the_promise_holds(layout: str, bounds: dict[str, Any]) -> None:
    model = Sites(layout, **bounds)
    result = search([model.initial], model.actions, model.broken)
    print(layout, bounds, result)
    assert result.complete and result.broken is None, result


@pytest.mark.parametrize("bug", [bug for bug in Bug if bug is not Bug.NONE], ids=lambda b: b.name)
def test_an_injected_bug_is_found(bug: Bug) -> None:
    layout, bounds = BUGS[bug]
    model = Sites(layout, bug, **bounds)
    assert search([model.initial], model.actions, model.broken).broken

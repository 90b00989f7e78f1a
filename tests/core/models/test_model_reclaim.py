"""Tests in a model that a primary stops canceling elections once its commits are no longer
acknowledged, and that the search finds each injected bug."""

import pytest
from bfs import search
from reclaim import Bug, Reclaim, broken

pytestmark = pytest.mark.slow


def test_the_protocol_holds() -> None:
    model = Reclaim()
    result = search([model.initial], model.actions, broken)
    print(result)
    assert result.complete, result
    assert result.broken is None, result


@pytest.mark.parametrize("bug", [m for m in Bug if m.value > 1], ids=lambda m: m.name)
def test_an_injected_bug_is_found(bug: Bug) -> None:
    model = Reclaim(bug)
    result = search([model.initial], model.actions, broken)
    print(bug.name, result)
    assert result.broken, result
    assert result.path

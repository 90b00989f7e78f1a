"""Tests in the model of the short lease that a standby is elected early only if the old primary is
suspended, and that the search finds each injected bug."""

import pytest
from bfs import search
from short_lease import Bug, ShortLease

pytestmark = pytest.mark.slow

SMALL = {"lease": 1, "valid": 2, "writes": 2}
WIDER = {"lease": 2, "valid": 2, "writes": 3}


@pytest.mark.parametrize(
    "bounds", [SMALL, pytest.param(WIDER, marks=pytest.mark.exhaustive)], ids=str
)
def test_the_protocol_holds(bounds: dict[str, int]) -> None:
    model = ShortLease(**bounds)
    result = search([model.initial], model.actions, model.broken)
    print(bounds, result)
    assert result.complete, result
    assert result.broken is None, result


@pytest.mark.parametrize("bug", [b for b in Bug if b is not Bug.NONE], ids=lambda b: b.name)
def test_an_injected_bug_is_found(bug: Bug) -> None:
    model = ShortLease(bug, **SMALL)
    result = search([model.initial], model.actions, model.broken)
    print(bug.name, result)
    assert result.broken, result

"""Each bug of the catalogue is injected into a copy of the source, and must fail its catcher."""

from collections.abc import Iterator
from typing import Any

import pytest

from tests.mutants.catalogue import GATE, MUTANTS
from tests.mutants.checkout import Copy, copied_to, why_not_caught
from tests.mutants.mutant import Mutant

pytestmark = pytest.mark.slow


@pytest.fixture(scope="module")
def copy(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Copy]:
    with copied_to(tmp_path_factory.mktemp("checkout")) as made:
        yield made


def cases(*, safety: bool) -> list[Any]:
    return [
        pytest.param(
            mutant,
            id=mutant.name.replace(" ", "-").replace("'", ""),
            marks=[pytest.mark.needs(mutant.needs)] if mutant.needs else [],
        )
        for mutant in MUTANTS
        if mutant.breaks_safety == safety
    ]


@pytest.mark.parametrize("mutant", cases(safety=True))
def test_a_broken_safety_rule_is_caught(mutant: Mutant, copy: Copy) -> None:
    why = why_not_caught(mutant, copy)
    assert not why, f"{mutant.caught_by}: {why}"


@pytest.mark.parametrize("mutant", cases(safety=False))
def test_another_bug_is_caught(mutant: Mutant, copy: Copy) -> None:
    why = why_not_caught(mutant, copy)
    assert not why, f"{mutant.caught_by}: {why}"


ELECTING = "    if newest.electing:"
ROUTES = GATE + "test_routes_to_the_primary_of_the_newest_register"


@pytest.mark.parametrize(
    ("old", "new", "catcher", "why"),
    [
        pytest.param(ELECTING, ELECTING, ROUTES, "no test failed", id="harmless"),
        pytest.param("import PgState", "import No", ROUTES, "not an assertion", id="no-import"),
        pytest.param(ELECTING, "    if newest.no:", ROUTES, "not an assertion", id="exception"),
        pytest.param(ELECTING, "    if True:", ROUTES, "expected 'S1", id="another-assertion"),
        pytest.param(ELECTING, "    if True:", GATE + "test_no", "not an assertion", id="no-test"),
    ],
)
def test_only_the_expected_assertion_catches_a_mutant(
    old: str, new: str, catcher: str, why: str, copy: Copy
) -> None:
    mutant = Mutant("a bug", "core/routing/routes.py", old, new, "It is made up.", catcher, "S1: ")
    assert why_not_caught(mutant, copy).startswith(why)

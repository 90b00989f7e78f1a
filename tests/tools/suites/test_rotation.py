"""Each test runs once, and the versions and stores take turns."""

from itertools import product

from tests.rigs.suites.backlog import Case
from tests.rigs.suites.rotation import chosen


def cases_of(file: str, tests: int, **values: str) -> list[Case]:
    """Each letter of a value is one version of that parameter."""
    return [
        Case(
            id=f"tests/{file}::{test}[{''.join(letters)}]",
            subject=f"{file}::{test}",
            choices=frozenset(zip(values, letters, strict=True)),
        )
        for test in range(tests)
        for letters in product(*values.values())
    ]


def versions(cases: list[Case]) -> str:
    return " ".join(case.id.partition("[")[2].rstrip("]") for case in chosen(cases))


def test_each_area_uses_every_value_of_each_parameter() -> None:
    cases = cases_of("entry/gate/a", 3, version="123", store="xy")
    cases += cases_of("setup/up/a", 5, version="123")
    assert versions(cases) == "1x 2y 3x 1 2 3 1 2"


def test_further_files_keep_one_value_each_and_take_turns() -> None:
    cases = [case for name in "abc" for case in cases_of(f"entry/gate/{name}", 2, version="12")]
    assert versions(cases) == "1 2 1 1 2 2"


def test_cases_that_do_not_rotate_all_run() -> None:
    cases = [Case(id="tests/entry/gate/a::1[15]"), Case(id="tests/entry/gate/a::1[18]")]
    assert chosen(cases) == cases

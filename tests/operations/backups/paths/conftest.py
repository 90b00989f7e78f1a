"""Runs the table with the oldest and the newest pgBackRest.

Each file or class names the usual one in `PGBACKREST`, and gets the other one only with `FULL=1`.
The two do not rotate: the tests of locks and of other versions' data need the newest one, and a
cluster would be built twice if its tests took turns.
"""

import shutil

import pytest

from tests.rigs import newest

_NEEDS = {"installed": "pgbackrest", "newest": "newest"}


def pytest_generate_tests(metafunc: pytest.Metafunc) -> None:
    usual = getattr(metafunc.cls, "PGBACKREST", None) or metafunc.module.PGBACKREST
    versions = []
    for name, need in _NEEDS.items():
        wider = [] if name == usual else [pytest.mark.exhaustive]
        versions.append(pytest.param(name, marks=[pytest.mark.needs(need), *wider]))
    metafunc.parametrize("pgbackrest", versions, indirect=True, scope="module")


@pytest.fixture(scope="module")
def pgbackrest(request: pytest.FixtureRequest) -> str:
    """The path of the program."""
    folder = newest.bin_dir() if request.param == "newest" else None
    return str(shutil.which("pgbackrest", path=folder))

"""This pytest plugin provides the fixture `bin_dir`, and chooses a test's PostgreSQL versions.

`@pytest.mark.postgresql(15, 18)` runs a test once for each version. 16 and 18 are embedded. A run
on Debian's 15 or 19, or conda-forge's 14 or 17, gets the mark `needs`. `@pytest.mark.every_version`
adds the other versions and the `current` minor releases, with the mark `exhaustive`.
`--bin-dir` replaces Debian's by another installation.
"""

from functools import cache, partial
from pathlib import Path
from typing import Any

import pytest

from pgregent.common.utilities.postgresql_versions import MAJORS
from pgregent.postgres.programs import installation
from tests.rigs import places
from tests.rigs.cluster import servers
from tests.rigs.postgresql import current, prerelease

_UNMARKED = (servers.DEBIAN,)


def on(version: int, value: object, name: str = "", *, exhaustive: bool = False) -> Any:
    """Return a parameter for a test that uses this version."""
    marks = [pytest.mark.needs("postgresql-15")] if version == servers.DEBIAN else []
    marks += [pytest.mark.needs("micromamba")] if version in servers.FROM_CONDA else []
    marks += [pytest.mark.needs("prerelease")] if version == prerelease.MAJOR else []
    marks += [pytest.mark.exhaustive if exhaustive else pytest.mark.slow]
    return pytest.param(value, id=f"{name}pg{version}", marks=marks)


def _on_current(version: int) -> Any:
    marks = [pytest.mark.needs("current"), pytest.mark.exhaustive]
    return pytest.param(partial(current.bin_dir, version), id=f"pg{version}-current", marks=marks)


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--bin-dir", type=Path, help="these programs in place of PostgreSQL 15")


def pytest_configure(config: pytest.Config) -> None:
    config.addinivalue_line("markers", "postgresql(*versions): those of `bin_dir`; default: 15")
    config.addinivalue_line("markers", "every_version: its area runs it on each version")


def pytest_generate_tests(metafunc: pytest.Metafunc) -> None:
    if "bin_dir" in metafunc.fixturenames:
        mark = metafunc.definition.get_closest_marker("postgresql")
        chosen = mark.args if mark else _UNMARKED
        versions = [on(version, version) for version in chosen]
        if metafunc.definition.get_closest_marker("every_version"):
            others = (one for one in MAJORS if one not in (*chosen, *current.MAJORS))
            versions += [on(one, one, exhaustive=True) for one in others]
            versions += [_on_current(one) for one in current.MAJORS]
        metafunc.parametrize("bin_dir", versions, indirect=True, scope="module")


@cache
def reachable(version: int) -> Path:
    """Return this version's bin directory, or a copy if the servers' user cannot enter the
    checkout."""
    place = places.make_directory(places.KEPT)
    owner = installation.service_owner()
    return installation.reachable_bin_dir(servers.bin_dir_of(version), owner, place)


@pytest.fixture(scope="module")
def bin_dir(request: pytest.FixtureRequest) -> Path:
    if callable(request.param):
        return request.param()
    other = request.config.getoption("--bin-dir")
    return other if other and request.param == servers.DEBIAN else reachable(request.param)

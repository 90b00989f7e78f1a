"""Provides the fixtures that run each test on the simulator, with several seeds, and on real
servers."""

from collections.abc import AsyncGenerator

import pytest

from tests.core.simulator.fakes.lab import Lab, LabMaker
from tests.core.simulator.fakes.labs import each_lab, groups_of_labs

VERSIONS = (15, 18)


@pytest.fixture(params=each_lab(*VERSIONS))
async def lab(request: pytest.FixtureRequest) -> AsyncGenerator[Lab]:
    """One lab: for behaviour that every lab must show."""
    async with request.param() as made:
        yield made


@pytest.fixture(params=groups_of_labs(*VERSIONS))
def labs(request: pytest.FixtureRequest) -> list[LabMaker]:
    """Some labs: for behaviour that at least one must show."""
    return request.param

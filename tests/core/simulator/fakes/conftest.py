"""Provides the fixtures that run each test on the simulator, with several seeds, and on real
servers."""

from collections.abc import AsyncGenerator
from functools import partial

import pytest

from tests.core.simulator.fakes.lab import Lab, LabMaker
from tests.core.simulator.fakes.lab_real import real_lab
from tests.core.simulator.fakes.lab_simulated import simulated_lab
from tests.rigs.cluster.servers import bin_dir_of
from tests.rigs.suites.postgresql import on

SEEDS = range(4)
SEEDS_OF_WHAT_CAN_HAPPEN = range(100)
FAKES: list[LabMaker] = [partial(simulated_lab, seed) for seed in SEEDS]
REAL = [on(version, partial(real_lab, bin_dir_of(version)), "real-") for version in (15, 18)]
LABS = [*(pytest.param(make, id=f"fake{seed}") for seed, make in zip(SEEDS, FAKES, strict=True))]


@pytest.fixture(params=[*LABS, *REAL])
async def lab(request: pytest.FixtureRequest) -> AsyncGenerator[Lab]:
    """One lab: for behaviour that every lab must show."""
    async with request.param() as made:
        yield made


@pytest.fixture(
    params=[
        pytest.param([partial(simulated_lab, n) for n in SEEDS_OF_WHAT_CAN_HAPPEN], id="fakes"),
        *(pytest.param([p.values[0]], id=p.id, marks=p.marks) for p in REAL),
    ]
)
def labs(request: pytest.FixtureRequest) -> list[LabMaker]:
    """Some labs: for behaviour that at least one must show."""
    return request.param

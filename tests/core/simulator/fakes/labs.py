"""Lists the simulated and the real labs as parameters of the fixtures `lab` and `labs`."""

from functools import partial
from typing import Any

import pytest

from tests.core.simulator.fakes.lab_real import real_lab
from tests.core.simulator.fakes.lab_simulated import simulated_lab
from tests.rigs.suites.postgresql import on

SEEDS = range(4)
SEEDS_OF_WHAT_CAN_HAPPEN = range(100)


def each_lab(*versions: int) -> list[Any]:
    """Return the parameters of `lab`. The real labs take turns."""
    fakes = [pytest.param(partial(simulated_lab, seed), id=f"fake{seed}") for seed in SEEDS]
    real = [on(version, partial(real_lab, version), "real-") for version in versions]
    return [*fakes, *(_rotating("lab", one) for one in real)]


def groups_of_labs(*versions: int, rotate: bool = True) -> list[Any]:
    """Return the parameters of `labs`: many simulated labs together, and each real one alone."""
    fakes = [partial(simulated_lab, seed) for seed in SEEDS_OF_WHAT_CAN_HAPPEN]
    real = [on(version, [partial(real_lab, version)], "real-") for version in versions]
    if rotate:
        real = [_rotating("labs", one) for one in real]
    return [pytest.param(fakes, id="fakes"), *real]


def real_lab_on(version: int) -> pytest.MarkDecorator:
    """Run a test that takes `lab` on the fakes and on this version, instead of the usual ones."""
    return pytest.mark.parametrize("lab", each_lab(version), indirect=True)


def _rotating(name: str, case: Any) -> Any:
    return pytest.param(*case.values, id=case.id, marks=[*case.marks, pytest.mark.rotates(name)])

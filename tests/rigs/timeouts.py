"""Lengthens the timeouts during tests, so that a slow or busy machine does not fail them.

The product's time limits are multiplied by FACTOR, and clusters get `cluster_timing()`. A test
whose subject is a timer has the mark `timing`. It gets the product's defaults, and runs alone.
"""

import os

VARIABLE = "PGREGENT_TIMEOUT_FACTOR"
FACTOR = 5


def is_patient() -> bool:
    """Return whether the timeouts are lengthened. They are not in `timing` tests and benchmarks."""
    return VARIABLE in os.environ


def environment() -> dict[str, str]:
    """Return the variables that give a pgregent process this test's timeout factor."""
    return {VARIABLE: os.environ[VARIABLE]} if is_patient() else {}


def cluster_timing() -> dict[str, float]:
    """Return the keys for the section `pgregent` of a member's configuration."""
    return {"suspect_after": 1.0 * FACTOR, "lease": 5.0 * FACTOR} if is_patient() else {}


def member_environment() -> dict[str, str]:
    """Return the environment variables that give a member the tests' longer timeouts. A test that
    follows the manual uses them, because it must not edit the member's configuration file."""
    timing = cluster_timing().items()
    return environment() | {f"PGREGENT_{key.upper()}": f"{s:g}" for key, s in timing}


def set_patient(patient: bool) -> None:
    if patient:
        os.environ[VARIABLE] = str(FACTOR)
    else:
        os.environ.pop(VARIABLE, None)

"""Gives every test the plugins of tests/rigs/suites, and the fixtures that the areas share.

The fixtures import their rigs only when a test uses them. Otherwise each start of pytest would take
a second longer, and each mutant starts one.
"""

import gc
import sys
from collections.abc import Generator
from pathlib import Path

import pytest

ROOT = Path(__file__).resolve().parents[1]
sys.path.insert(0, str(ROOT))

pytest_plugins = [
    "tests.rigs.suites.selection",  # Before those that import it.
    "tests.rigs.suites.cpu_time",
    "tests.rigs.suites.event_loops",
    "tests.rigs.suites.failures",
    "tests.rigs.suites.isolation",
    "tests.rigs.suites.newest",
    "tests.rigs.suites.only",
    "tests.rigs.suites.postgresql",
    "tests.rigs.suites.programs",
    "tests.rigs.suites.record",
    "tests.rigs.suites.time_limits",
    "tests.rigs.cli.fixtures",
    "tests.rigs.cluster.fixtures",
    "tests.rigs.postgresql.fixtures",
]

# With Python's default, a process spends much of its time scanning modules and collected tests.
gc.set_threshold(50_000, 20, 20)


@pytest.hookimpl(wrapper=True)
def pytest_collection() -> Generator[None, object, object]:
    """Collecting creates millions of objects that stay, so the garbage collector skips them."""
    gc.disable()
    try:
        return (yield)
    finally:
        gc.freeze()
        gc.enable()

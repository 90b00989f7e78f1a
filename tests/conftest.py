"""For every test: the plugins of tests/rigs/suites."""

import gc
import sys
from pathlib import Path

ROOT = Path(__file__).resolve().parents[1]
sys.path.insert(0, str(ROOT))

pytest_plugins = [
    "tests.rigs.suites.selection",  # Before those that import it.
    "tests.rigs.suites.isolation",
    "tests.rigs.suites.postgresql",
    "tests.rigs.suites.programs",
    "tests.rigs.suites.time_limits",
]

# With Python's default, a process spends much of its time scanning modules and collected tests.
gc.set_threshold(50_000, 20, 20)

"""Tests the process that reaps a benchmark's orphans."""

import sys
from pathlib import Path

from tests.rigs.cluster.command import run_command

_BENCHMARK = """
import os, subprocess
from bench.orphans import continue_under_reaper
from pgregent.common.utilities.process_stat import process_stat
from tests.rigs.waiting import until

continue_under_reaper()
orphan = int(subprocess.check_output("sleep 600 >&- 2>&- & echo $!", shell=True))
parent = process_stat(orphan).parent
os.kill(orphan, 9)
assert parent == os.getppid()
until("the orphan is reaped", lambda: process_stat(orphan) is None)
raise SystemExit(7)
"""


def test_an_orphan_is_reaped_and_the_exit_code_is_kept() -> None:
    done = run_command(sys.executable, "-c", _BENCHMARK, cwd=Path(__file__).parents[3])
    assert done.code == 7, done.message

"""A frozen process resumes even if the process that froze it dies."""

import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from pgregent.common.adapters.faults import frozen
from tests.rigs.waiting import until

FREEZE = """
import sys, time
from pgregent.common.adapters.faults import frozen
with frozen([int(sys.argv[1])]):
    print("frozen", flush=True)
    time.sleep(600)
"""


@pytest.fixture
def victim() -> Iterator[int]:
    process = subprocess.Popen([sys.executable, "-c", "import time; time.sleep(600)"])
    yield process.pid
    process.kill()
    process.wait()


def is_frozen(pid: int) -> bool:
    return Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[0] == "T"


def test_a_process_is_frozen_until_the_end_of_the_block(victim: int) -> None:
    with frozen([victim]):
        until("the process is frozen", lambda: is_frozen(victim))
    until("the process resumes", lambda: not is_frozen(victim))


def test_a_process_resumes_when_the_one_that_froze_it_is_killed(victim: int) -> None:
    freezer = subprocess.Popen([sys.executable, "-c", FREEZE, str(victim)], stdout=subprocess.PIPE)
    with freezer:
        try:
            assert freezer.stdout is not None
            assert freezer.stdout.readline() == b"frozen\n"
            until("the process is frozen", lambda: is_frozen(victim))
        finally:
            freezer.kill()
    until("the process resumes", lambda: not is_frozen(victim))

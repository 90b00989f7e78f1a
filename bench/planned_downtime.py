"""Compares the write downtime of a planned operation with that of the bare tools."""

import argparse
import statistics
import time
from collections.abc import Generator, Sequence
from contextlib import contextmanager
from pathlib import Path

from bench.tables import markdown
from pgregent.operations.drill.downtime import measure_downtime
from pgregent.operations.drill.writers import ENTRY, Writers
from tests.rigs.cluster import servers
from tests.rigs.waiting import until

TARGET_S = 2.0
"""By how much the operation's median may exceed that of the bare tools."""
_COMMITS = 100


def parse_options(description: str | None) -> argparse.Namespace:
    """Return `rounds` and `bin_dir` from the command line."""
    parser = argparse.ArgumentParser(description=description)
    parser.add_argument("--rounds", type=int, default=10)
    parser.add_argument("--bin-dir", type=Path, default=servers.preferred())
    return parser.parse_args()


@contextmanager
def recording_downtime(writers: Writers, found: list[float]) -> Generator[None]:
    """Append the longest time without a commit around the block to `found`."""
    _wait_for_commits(writers)
    began = time.monotonic()
    yield
    _wait_for_commits(writers)
    found.append(measure_downtime(writers.history, ENTRY, began, time.monotonic()).gap)


def _wait_for_commits(writers: Writers) -> None:
    since = time.monotonic()
    until("the clients commit", lambda: writers.acknowledged_since(since, ENTRY) >= _COMMITS)


def report(rounds: Sequence[Sequence[float]], bare_name: str, own_name: str) -> str:
    """Return the Markdown table. A round has the bare tools' downtime, and then pgregent's."""
    bare, own = (statistics.median(seconds) for seconds in zip(*rounds, strict=True))
    verdict = "met" if own - bare <= TARGET_S else "missed"
    heads = ["rounds", f"{bare_name} s", f"{own_name} s", f"at most {TARGET_S:g} s more"]
    return markdown(heads, [[str(len(rounds)), f"{bare:.2f}", f"{own:.2f}", verdict]])

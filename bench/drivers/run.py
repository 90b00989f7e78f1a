"""Runs a tool's cases in namespaces, whose end removes all that they have started."""

import json
import os
import subprocess
import sys
import tempfile
from collections.abc import Iterator, Sequence
from pathlib import Path

from bench.drivers.results import Case
from bench.harm.run import IN_NAMESPACES
from bench.tables import print_progress

_ROOT = Path(__file__).resolve().parents[2]


def measure(
    tool: str, faults: Sequence[str], bin_dir: Path, logs: Path, wait_s: int
) -> Iterator[Case]:
    """Yield a case for each fault. After one that fails, the next gets a new cluster."""
    left = list(faults)
    while left:
        directory = Path(tempfile.mkdtemp(prefix=f"{tool}-", dir=logs))
        print_progress(f"{tool} starts, and logs to {directory}")
        arguments = map(str, (tool, bin_dir, directory, wait_s, *left))
        with (
            (directory / "cases.log").open("w") as log,
            subprocess.Popen(
                [*IN_NAMESPACES, sys.executable, "-m", "bench.drivers.worker", *arguments],
                cwd=_ROOT,
                stdin=subprocess.DEVNULL,
                stdout=subprocess.PIPE,
                stderr=log,
                start_new_session=True,
            ) as worker,
        ):
            assert worker.stdout
            try:
                for line in worker.stdout:
                    left.pop(0)
                    yield Case.parse(json.loads(line))
            finally:
                worker.kill()
        if left:
            print_progress((directory / "cases.log").read_text())
            yield Case(tool, left.pop(0), round(os.getloadavg()[0], 1), [])

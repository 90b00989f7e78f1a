"""Figures and Markdown tables of the benchmark; progress goes to standard error."""

import os
import platform
import subprocess
import sys
from collections.abc import Generator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from importlib.metadata import version
from pathlib import Path

from pgregent import __version__
from pgregent.operations.drill.downtime import figures
from tests.rigs.cluster.nodes import Nodes


def print_progress(text: str) -> None:
    """Print a line of progress."""
    print(text, file=sys.stderr, flush=True)


@contextmanager
def show_logs_on_failure(cluster: Nodes) -> Generator[None]:
    """Print the last lines of the cluster's log files if a measurement fails."""
    try:
        yield
    except BaseException:
        print_progress(cluster.tail())
        raise


@dataclass(frozen=True, slots=True)
class Figures:
    """Measured values of one kind, in the unit of their table."""

    values: Sequence[float]

    def cells(self, digits: int = 0) -> list[str]:
        """Return count, median, 95th percentile and worst as text; dashes if empty."""
        if not self.values:
            return ["0", "-", "-", "-"]
        found = figures(self.values)
        times = (found.median, found.p95, found.worst)
        return [str(len(self.values)), *(f"{value:.{digits}f}" for value in times)]


def markdown(header: Sequence[str], rows: Sequence[Sequence[str]]) -> str:
    """Return a Markdown table, numbers right-aligned."""
    lines = [header, ["---"] + ["--:"] * (len(header) - 1), *rows]
    return "".join(f"| {' | '.join(line)} |\n" for line in lines)


def version_of(tool: str) -> str:
    """The version that runs. A checkout's package metadata has the version of its installation."""
    return __version__ if tool == "pgregent" else version(tool)


def describe_machine(bin_dir: Path) -> str:
    """Describe the machine, its load, and the versions of PostgreSQL and Python."""
    version = subprocess.run(
        [bin_dir / "postgres", "--version"], capture_output=True, text=True, check=True, timeout=10
    ).stdout.strip()
    names = [
        line.split(":", 1)[1].strip()
        for line in Path("/proc/cpuinfo").read_text().splitlines()
        if line.startswith("model name")
    ]
    model = names[0] if names else platform.machine()
    load = os.getloadavg()[0]
    return (
        f"{version}; Python {platform.python_version()}; {os.cpu_count()} cores ({model});"
        f" load {load:.1f} at the start"
    )

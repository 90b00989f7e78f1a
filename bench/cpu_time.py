"""Reads the CPU time of other processes. Both functions raise OSError if the process has ended."""

import os
import time
from pathlib import Path


def cpu_seconds(pid: int) -> float:
    """Read the process's CPU clock, which is much finer than the ticks in /proc."""
    return time.clock_gettime(~pid << 3 | 2)


def ended_children_cpu_seconds(pid: int) -> float:
    fields = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()
    return (int(fields[13]) + int(fields[14])) / os.sysconf("SC_CLK_TCK")

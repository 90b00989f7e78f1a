"""Tests that two test processes are never given the same port for their servers."""

import subprocess
import sys
from pathlib import Path

from tests.rigs.ports import free_ports


def test_two_processes_never_get_the_same_port() -> None:
    """Not even while its server has yet to start, or is restarting."""
    mine = free_ports(30)
    code = f"from tests.rigs import ports as p; p.SERVERS = [*p.SERVERS, *{mine} * 1000]"
    command = [sys.executable, "-c", f"{code}; print(*p.free_ports(30))"]
    output = subprocess.check_output(command, cwd=Path(__file__).resolve().parents[3])
    theirs = set(map(int, output.split()))
    assert len(theirs) == 30 and theirs.isdisjoint(mine)

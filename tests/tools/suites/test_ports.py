"""Tests that a test gets only ports on which its servers can start."""

import subprocess
import sys
from pathlib import Path

import pytest

from tests.rigs import ports
from tests.rigs.ports import free_ports


@pytest.mark.parametrize(
    "pretence",
    ["pass", "os.geteuid = lambda: 4711", "tempfile.tempdir = sys.argv[1]"],
    ids=["plain", "another-user", "another-directory"],
)
def test_two_processes_never_get_the_same_port(pretence: str, tmp_path: Path) -> None:
    """Not even while its server has yet to start, or is restarting, and whatever the first test
    that takes a port has patched."""
    mine = free_ports(30)
    Path(f"/proc/self/fd/{ports._reservations()}").read_bytes()  # Closing this must free nothing.
    code = (
        "import os, sys, tempfile",
        "from tests.rigs import ports",
        f"ports.SERVERS = [*ports.SERVERS, *{mine} * 1000]",
        pretence,
        "print(*ports.free_ports(30))",
    )
    command = [sys.executable, "-c", "\n".join(code), tmp_path]
    output = subprocess.check_output(command, cwd=Path(__file__).resolve().parents[3])
    theirs = set(map(int, output.split()))
    assert len(theirs) == 30 and theirs.isdisjoint(mine)


def test_no_port_has_the_lock_file_of_another_servers_socket(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    *in_use, killed = free_ports(20)
    for port, data_dir in {**dict.fromkeys(in_use, tmp_path), killed: tmp_path / "gone"}.items():
        (tmp_path / f".s.PGSQL.{port}.lock").write_text(f"1\n{data_dir}\n")
    monkeypatch.setattr(ports, "SOCKET_DIRECTORIES", [tmp_path])
    monkeypatch.setattr(ports, "SERVERS", [*in_use, killed])
    monkeypatch.setattr(ports, "_taken", set[int]())
    assert free_ports(1) == [killed]
    assert {int(lock.name.split(".")[3]) for lock in tmp_path.iterdir()} == set(in_use)

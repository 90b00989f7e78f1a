"""Finds and signals processes through /proc, so that tests need not trust pgregent's own
reports."""

import os
import re
import signal
from collections.abc import Iterable
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

from tests.rigs.waiting import until

_CLOCK_TICKS = os.sysconf("SC_CLK_TCK")
_SHARED_MEMORY_FILE = re.compile(r" (/dev/shm/PostgreSQL\.\d+)$", re.MULTILINE)


@dataclass(frozen=True, slots=True)
class Process:
    """A process that is not a zombie. Its start time, in clock ticks, tells reused pids apart."""

    pid: int
    parent: int
    started: int
    cpu_seconds: float


def read_process(pid: int) -> Process | None:
    """Return the process, or None if it has exited or is a zombie."""
    try:
        stat = Path(f"/proc/{pid}/stat").read_text()
    except OSError, ValueError:
        return None
    fields = stat[stat.rindex(")") + 2 :].split()
    if fields[0] in "ZX":
        return None
    cpu = (int(fields[11]) + int(fields[12])) / _CLOCK_TICKS
    return Process(pid, int(fields[1]), int(fields[19]), cpu)


def alive(pid: int) -> bool:
    """Return whether the process exists and is not a zombie."""
    return read_process(pid) is not None


def all_processes() -> dict[int, Process]:
    """Return every process by pid."""
    pids = (int(entry) for entry in os.listdir("/proc") if entry.isdigit())
    return {found.pid: found for found in map(read_process, pids) if found}


def descendants(*roots: int) -> set[int]:
    """Return those of `roots` that are alive, and all their descendants."""
    processes = all_processes()
    found = set(roots) & processes.keys()
    while True:
        more = {pid for pid, p in processes.items() if p.parent in found} - found
        if not more:
            return found
        found |= more


def _link(pid: int, name: str) -> str:
    try:
        return os.readlink(f"/proc/{pid}/{name}")
    except OSError:
        return ""


def command_line(pid: int) -> list[str]:
    """Return the process's command line, or [] if it has exited."""
    try:
        raw = Path(f"/proc/{pid}/cmdline").read_bytes()
    except OSError:
        return []
    return raw.decode(errors="replace").rstrip("\0").split("\0")


def environment(pid: int) -> str:
    """Return the environment with which the process started, or "" if it has exited."""
    try:
        return Path(f"/proc/{pid}/environ").read_bytes().decode(errors="replace")
    except OSError:
        return ""


def working_in(directory: Path) -> set[int]:
    """Return the processes with this working directory. For a data directory, these are all
    processes of its server, including orphans."""
    path = str(directory.resolve())
    return {pid for pid in all_processes() if _link(pid, "cwd") == path}


def belonging_to(directory: Path) -> set[int]:
    """Return the processes with `directory` in their arguments or working directory."""
    path = str(directory.resolve())
    named = re.compile(rf"{re.escape(path)}(?![\w-])")

    def belongs(pid: int) -> bool:
        place = _link(pid, "cwd")
        inside = place == path or place.startswith(path + "/")
        return inside or any(map(named.search, command_line(pid)))

    return {pid for pid in all_processes() if pid != os.getpid() and belongs(pid)}


def titled(pids: Iterable[int], word: str) -> set[int]:
    """Return those of `pids` whose command line contains `word`, such as "walreceiver"."""
    return {pid for pid in pids if word in " ".join(command_line(pid))}


def send(pids: Iterable[int], number: signal.Signals) -> None:
    """Signal each process that is still there."""
    for pid in pids:
        try:
            os.kill(pid, number)
        except ProcessLookupError:
            continue


def shared_memory_files(pids: Iterable[int]) -> set[Path]:
    """Return PostgreSQL's files in /dev/shm that these processes have mapped."""
    found: set[Path] = set()
    for pid in pids:
        with suppress(OSError):
            maps = Path(f"/proc/{pid}/maps").read_text(errors="replace")
            found.update(map(Path, _SHARED_MEMORY_FILE.findall(maps)))
    return found


def kill_all_of(directory: Path) -> None:
    """Kill all processes that belong to `directory`, and raise AssertionError if one survives.

    Also remove the servers' shared memory files, which PostgreSQL would only do at another start in
    the same data directory.
    """
    files: set[Path] = set()

    def empty() -> bool:
        rest = belonging_to(directory)
        files.update(shared_memory_files(rest))
        # As in a power cut, no process gets to react to the end of another.
        send(rest, signal.SIGSTOP)
        send(rest, signal.SIGKILL)
        return not rest

    until(f"no process left of {directory}", empty)
    for file in files:
        file.unlink(missing_ok=True)


def pss_bytes(pid: int) -> int:
    """Return the process's proportional set size in bytes, or 0 if it has exited."""
    try:
        rollup = Path(f"/proc/{pid}/smaps_rollup").read_text()
    except OSError:
        return 0
    lines = (line.split() for line in rollup.splitlines())
    return sum(int(words[1]) * 1024 for words in lines if words[0] == "Pss:")

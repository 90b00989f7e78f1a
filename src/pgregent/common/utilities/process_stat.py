"""Reads the state of a process from /proc."""

from dataclasses import dataclass

from pgregent.common.utilities.small_files import read_small_file


@dataclass(frozen=True, slots=True, kw_only=True)
class ProcessStat:
    """Fields of /proc/PID/stat. `start_ticks` is in clock ticks since boot."""

    state: str
    parent: int
    terminal: int
    start_ticks: int


def process_stat(pid: int) -> ProcessStat | None:
    """Return the state of a process, or None if it does not exist."""
    try:
        fields = read_small_file(f"/proc/{pid}/stat").rpartition(b")")[2].decode().split()
    except OSError:
        return None
    return ProcessStat(
        state=fields[0], parent=int(fields[1]), terminal=int(fields[4]), start_ticks=int(fields[19])
    )

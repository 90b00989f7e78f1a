"""Finds the postmaster of a data directory, and kills the processes that use the directory."""

import asyncio
import contextlib
import errno
import os
import re
import signal
import time
from collections.abc import Mapping
from pathlib import Path

from pgregent.common.utilities.process_stat import ProcessStat, process_stat
from pgregent.common.utilities.small_files import read_small_file
from pgregent.core.errors import Unavailable

KILL_TIMEOUT_S = 10.0
PID_FILE_COPY = "postmaster.pid"


async def kill_data_dir_processes(data_dir: Path, timeout_s: float = KILL_TIMEOUT_S) -> int:
    """Kill every process that uses `data_dir`, and return their number. No file is removed.

    That means processes with this working directory, those attached to the server's shared memory,
    and their descendants. Interactive shells, this process and its ancestors are spared. Raises
    Unavailable if it cannot prove within `timeout_s` that none is left.
    """
    work = asyncio.ensure_future(asyncio.to_thread(_kill_until_gone, data_dir, timeout_s))
    # /proc can hang with the disk that a process works in: abandon, do not await, the thread.
    await asyncio.wait([work], timeout=timeout_s + 1.0)
    if not work.done():
        raise Unavailable("guard", f"could not list processes using {data_dir}: /proc hangs")
    return work.result()


def _kill_until_gone(data_dir: Path, timeout_s: float) -> int:
    try:
        directory = data_dir.stat()
    except FileNotFoundError:
        return 0
    except OSError as error:
        raise Unavailable("guard", f"could not access {data_dir}: {error.strerror}") from error
    if os.geteuid() not in (0, directory.st_uid):
        owner = f"uid {directory.st_uid}, the owner of {data_dir}"
        raise Unavailable("guard", f"cannot see the processes of {owner}; run as that user")
    deadline = time.monotonic() + timeout_s
    killed: set[int] = set()
    clean = 0
    while clean < 2:  # one scan can miss a process that is forked meanwhile
        victims = _find_processes(data_dir, directory)
        # No process may react to the postmaster's death; see core/failover/subscriptions.py.
        for number in (signal.SIGSTOP, signal.SIGKILL):
            for pid, seen in victims.items():
                _send(pid, seen, number)
        killed |= victims.keys()
        for pid in killed:
            with contextlib.suppress(OSError):  # a child if this process is init or a subreaper
                os.waitpid(pid, os.WNOHANG)
        problem = _why_still_in_use(data_dir, victims)
        clean = clean + 1 if problem is None else 0
        if problem is not None and time.monotonic() >= deadline:
            raise Unavailable("guard", f"{data_dir} is still in use: {problem}")
        time.sleep(0 if clean else 0.01)
    return len(killed)


def _send(pid: int, seen: ProcessStat, number: signal.Signals) -> None:
    process = process_stat(pid)
    if process and process.start_ticks == seen.start_ticks:  # else a new process has this pid
        with contextlib.suppress(OSError):
            os.kill(pid, number)


def _why_still_in_use(data_dir: Path, victims: Mapping[int, ProcessStat]) -> str | None:
    if victims:
        return f"could not kill processes {sorted(victims)}"
    pid, segment = _pid_file(data_dir)
    process = None if pid is None else process_stat(pid)
    if process is not None and process.state == "Z":
        # PostgreSQL mistakes the zombie for a running postmaster and does not start.
        return f"process {pid} is a zombie that its parent {process.parent} has not reaped"
    if segment is not None and (attached := _attached_count(segment)) > 0:
        return f"{attached} processes are attached to shared memory segment {segment}"
    return None


def _find_processes(data_dir: Path, directory: os.stat_result) -> dict[int, ProcessStat]:
    processes = _processes()
    spared = {os.getpid()}
    ancestor = os.getppid()
    while ancestor in processes:
        spared.add(ancestor)
        ancestor = processes[ancestor].parent
    living = {i: p for i, p in processes.items() if i not in spared and p.state not in "ZX"}
    _, segment = _pid_file(data_dir)
    if segment is not None and _attached_count(segment) == 0:
        segment = None
    victims = {i: p for i, p in living.items() if _uses_data_dir(i, p, directory, segment)}
    while more := {i: p for i, p in living.items() if p.parent in victims and i not in victims}:
        victims |= more
    return victims


def _processes() -> dict[int, ProcessStat]:
    pids = (int(name) for name in os.listdir("/proc") if name.isdigit())
    return {pid: process for pid in pids if (process := process_stat(pid)) is not None}


def _uses_data_dir(
    pid: int, process: ProcessStat, directory: os.stat_result, segment: int | None
) -> bool:
    proc = Path(f"/proc/{pid}")
    try:
        if proc.stat().st_uid != directory.st_uid:
            return False  # PostgreSQL runs only as the owner of its data directory
        if os.path.samestat((proc / "cwd").stat(), directory):
            program = os.readlink(proc / "exe").rpartition("/")[2].removesuffix(" (deleted)")
            return process.terminal == 0 or program in ("postgres", "postmaster")
        if segment is None:
            return False
        maps = (proc / "maps").read_text(errors="replace")
        return re.search(rf" {segment} +/SYSV[0-9a-f]{{8}}", maps) is not None
    except OSError:
        return False  # gone meanwhile


def save_pid_file(data_dir: Path, state_dir: Path, postmaster: int) -> None:
    """Save the head of postmaster.pid if `postmaster` wrote it, and not another server that blocks
    this start. Raises OSError, also if the file does not exist yet."""
    head = pid_file_head(data_dir)
    if head.partition(b"\n")[0].strip() == b"%d" % postmaster:
        (state_dir / PID_FILE_COPY).write_bytes(head)


def postmaster_of(data_dir: Path) -> int | None:
    """Return the pid of the postmaster in `data_dir`, whoever started it. Raises Unavailable."""
    pid, _ = _pid_file(data_dir)
    try:
        works_here = os.path.samestat(Path(f"/proc/{pid}/cwd").stat(), data_dir.stat())
    except OSError:
        return None
    return pid if works_here else None


def postmaster_status(data_dir: Path, postmaster: int | None) -> str:
    """Return the status in postmaster.pid: "starting" (also if not written yet), "ready", "standby"
    (hot_standby is off, so no connections are accepted) or "stopping"."""
    try:
        lines = read_small_file(f"{data_dir}/postmaster.pid").decode(errors="replace").splitlines()
    except OSError:
        return "starting"
    written = len(lines) > 7 and lines[0].strip() == str(postmaster)
    return lines[7].strip() if written else "starting"


def listen_address(data_dir: Path) -> tuple[str, int] | None:
    """Return the running server's first listen address and port, if written yet. Raises OSError."""
    lines = (data_dir / "postmaster.pid").read_text(errors="replace").splitlines()
    return (lines[5].strip(), int(lines[3])) if len(lines) > 5 else None


def remove_stale_pid_file(data_dir: Path, state_dir: Path) -> None:
    """Remove the postmaster.pid of the guard's dead server if another process now has its pid.

    PostgreSQL would mistake that process for a postmaster; pids repeat in a restarted container.
    Another server's file is kept: its processes may be invisible from here. Raises Unavailable.
    """
    pid, segment = _pid_file(data_dir)
    process = None if pid is None else process_stat(pid)
    if process is None or (segment is not None and _attached_count(segment) > 0):
        return
    try:
        ours = (state_dir / PID_FILE_COPY).read_bytes() == pid_file_head(data_dir)
        works_here = os.path.samestat(Path(f"/proc/{pid}/cwd").stat(), data_dir.stat())
        if ours and not works_here:
            (data_dir / "postmaster.pid").unlink()
    except OSError as error:
        if error.errno not in (errno.ENOENT, errno.ESRCH, errno.EACCES):
            raise Unavailable("guard", f"{data_dir}/postmaster.pid: {error.strerror}") from error


def children_titled(postmaster: int, title: bytes) -> dict[int, bytes]:
    """Return the title, by pid, of each child whose process title starts with `title`."""
    found: dict[int, bytes] = {}
    for pid in (pid for pid, process in _processes().items() if process.parent == postmaster):
        with contextlib.suppress(OSError):
            if (cmdline := Path(f"/proc/{pid}/cmdline").read_bytes()).startswith(title):
                found[pid] = cmdline
    return found


def with_descendants(pid: int) -> list[int]:
    """Return `pid`, and the pids of its children, of theirs, and so on."""
    processes = _processes()
    family = [pid]
    for parent in family:
        family += (child for child, process in processes.items() if process.parent == parent)
    return family


def pid_file_head(data_dir: Path) -> bytes:
    """Return the pid, directory and start time in postmaster.pid; empty until all are written."""
    lines = (data_dir / "postmaster.pid").read_bytes().splitlines(keepends=True)[:3]
    return b"".join(lines) if len(lines) == 3 else b""


def _pid_file(data_dir: Path) -> tuple[int | None, int | None]:
    """Return the pid and the shared memory id in postmaster.pid; None for each that is missing."""
    try:
        lines = (data_dir / "postmaster.pid").read_text(errors="replace").splitlines()
    except FileNotFoundError:
        return None, None
    except OSError as error:
        raise Unavailable("guard", f"{data_dir}/postmaster.pid: {error.strerror}") from error
    pid = lines[0].strip() if lines else ""
    segment = lines[6].split()[-1:] if len(lines) > 6 else []
    return (
        int(pid) if pid.isdigit() else None,
        int(segment[0]) if segment and segment[0].isdigit() else None,
    )


def _attached_count(segment: int) -> int:
    try:
        rows = Path("/proc/sysvipc/shm").read_text().splitlines()[1:]
    except OSError:
        return 0  # a kernel without System V shared memory
    return sum(int(row[6]) for row in map(str.split, rows) if int(row[1]) == segment)

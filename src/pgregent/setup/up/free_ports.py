"""Finds free TCP ports on this machine, and the process that occupies a port."""

import errno
import os
import random
from pathlib import Path

from pgregent.common.utilities.tcp_ports import bind_error
from pgregent.core.errors import Refused
from pgregent.operations.client.cluster_dir import HOST

# Below the kernel's ephemeral port range, so that no outgoing connection takes a saved port while
# the cluster is down.
_PICK_FROM = 20000
_PICK_BELOW = 32000
_ATTEMPTS = 1000
_LISTEN = "0A"


def is_free(port: int) -> bool:
    """True if a server could listen on the port now."""
    error = bind_error(HOST, port)
    if error in (errno.EACCES, errno.EPERM):
        raise Refused(f"no permission to listen on port {port}: use one above 1023")
    return error is None


def pick_free(count: int, taken: set[int]) -> list[int]:
    """Choose free ports, none of them in `taken`."""
    picked: list[int] = []
    for _ in range(_ATTEMPTS):
        if len(picked) == count:
            return picked
        port = random.randrange(_PICK_FROM, _PICK_BELOW)
        if port not in taken and port not in picked and is_free(port):
            picked.append(port)
    raise Refused(f"could not find {count} free ports between {_PICK_FROM} and {_PICK_BELOW}")


def owner_of(port: int) -> str | None:
    """Describe the process that listens on the port, as "process 812 (nginx)", or return None."""
    inodes = _listening_inodes(port)
    if not inodes:
        return None
    wanted = {f"socket:[{inode}]" for inode in inodes}
    for entry in Path("/proc").iterdir():
        if entry.name.isdigit() and _holds(entry, wanted):
            return f"process {entry.name} ({command_line(int(entry.name))})"
    return None


def command_line(pid: int) -> str:
    """Return the process's shortened command line, or "?" if it has exited."""
    try:
        words = Path(f"/proc/{pid}/cmdline").read_bytes().split(b"\0")
        text = b" ".join(w for w in words if w).decode(errors="replace")
        return (text or Path(f"/proc/{pid}/comm").read_text().strip())[:80]
    except OSError:
        return "?"


def _listening_inodes(port: int) -> set[str]:
    inodes: set[str] = set()
    for table in ("/proc/net/tcp", "/proc/net/tcp6"):
        try:
            lines = Path(table).read_text().splitlines()[1:]
        except OSError:
            continue
        for line in lines:
            fields = line.split()
            if fields[3] == _LISTEN and int(fields[1].rpartition(":")[2], 16) == port:
                inodes.add(fields[9])
    return inodes


def _holds(process: Path, wanted: set[str]) -> bool:
    try:
        with os.scandir(process / "fd") as entries:
            return any(os.readlink(entry.path) in wanted for entry in entries)
    except OSError:
        return False

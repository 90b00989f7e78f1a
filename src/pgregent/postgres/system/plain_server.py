"""Finds the servers that run on this host, and reads how one of them was started."""

import contextlib
import os
import re
from dataclasses import dataclass
from pathlib import Path

from pgregent.common.utilities.atomic_files import file_errors
from pgregent.core.errors import Unavailable
from pgregent.postgres.system.postmaster import postmaster_of


@dataclass(frozen=True, slots=True, kw_only=True)
class RunningServer:
    data_dir: Path
    port: int
    socket_dir: str
    """The first of its directories for Unix sockets; empty if it has none."""
    opts: str
    """Its command line, as in postmaster.opts."""
    unit: str
    """The service of PostgreSQL's packages that has started it; empty if none has."""


def running_server(data_dir: Path) -> RunningServer | None:
    """Return the server that runs in `data_dir`, if any. Raises Refused, Unavailable."""
    if (pid := postmaster_of(data_dir)) is None:
        return None
    with file_errors("could not read", name_file=True):
        lines = (data_dir / "postmaster.pid").read_text(errors="replace").splitlines()
        opts = (data_dir / "postmaster.opts").read_text(errors="replace")
        groups = Path(f"/proc/{pid}/cgroup").read_text()
    if len(lines) < 5:
        raise Unavailable("postgres", f"the server in {data_dir} is starting: try again")
    unit = re.search(r"(?m)/(postgresql[\w@.-]*)\.service$", groups)
    return RunningServer(
        data_dir=data_dir,
        port=int(lines[3]),
        socket_dir=lines[4].strip(),
        opts=opts,
        unit=unit[1] if unit else "",
    )


def running_servers(uid: int) -> list[RunningServer]:
    """Return the servers of this user, but not those in containers. Raises like the above."""
    places: set[Path] = set()
    for process in Path("/proc").glob("[0-9]*"):
        with contextlib.suppress(OSError, Unavailable):
            place = Path(os.readlink(process / "cwd"))
            if process.stat().st_uid == uid and postmaster_of(place) == int(process.name):
                places.add(place)
    return [server for place in sorted(places) if (server := running_server(place))]

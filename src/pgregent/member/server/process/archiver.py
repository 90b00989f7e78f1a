"""Wakes the archiver, or stops it if a shutdown or a promotion would wait for it without limit."""

import contextlib
import logging
import os
import re
import signal

from pgregent.core.types.observation import Problem
from pgregent.core.types.problem_kinds import ARCHIVE_GAP
from pgregent.member.server.saved import incidents
from pgregent.postgres.instance import Directories
from pgregent.postgres.programs.progress import family_counters
from pgregent.postgres.system.postmaster import children_titled
from pgregent.postgres.wal.control_file import is_shut_down

_ATOMIC = re.compile(r"\b(archive-push|wal-push|wal-archive\s+push)\b")
"""pgBackRest, WAL-G and pgregent give a file its name only once it is complete."""

log = logging.getLogger("pgregent")


def stop(dirs: Directories, postmaster: int) -> None:
    """Make the archiver exit after its running command, once the shutdown checkpoint is written.

    After SIGTERM it starts no further command. Otherwise pgarch.c would work off its backlog, and
    try a failing command three times.
    """
    with contextlib.suppress(OSError):
        if is_shut_down(dirs.data_dir, or_in_recovery=True):
            for archiver in _archivers(postmaster):
                os.kill(archiver, signal.SIGTERM)


def kill_command(dirs: Directories, postmaster: int) -> None:
    """Kill an archive_command that hangs, and report what it may have left. The file is archived
    again, so none of its programs may survive. The shell comes first: it must not report a success.
    Blocks."""
    with contextlib.suppress(OSError):
        for archiver, title in _archivers(postmaster).items():
            for shell, command in children_titled(archiver, b"").items():
                _kill_with_descendants(shell)
                found = re.search(rb"archiving (\S+?)[\0 ]", title + b" ")
                name = found[1].decode() if found else "a WAL file"
                report_killed(dirs, command.replace(b"\0", b" ").decode(errors="replace"), name)


def report_killed(dirs: Directories, command: str, name: str) -> None:
    """Report that the command was killed while it archived the file `name`. A command that skips
    existing files would later take a truncated one for archived. Blocks."""
    text = f"archive_command did not end in time, and was killed while it archived {name}"
    if _ATOMIC.search(command):
        log.warning("%s", text)
    else:
        text += ": check that the archive's copy is complete, or take a new base backup"
        incidents.add(dirs.state_dir, Problem(kind=ARCHIVE_GAP, text=text))


def command_activity(postmaster: int) -> object:
    """Return counters that change while the running archive_command reads or writes. Blocks."""
    found: list[object] = []
    with contextlib.suppress(OSError):
        for archiver in _archivers(postmaster):
            found += map(family_counters, children_titled(archiver, b""))
    return found


def _kill_with_descendants(pid: int) -> None:
    children = children_titled(pid, b"")
    with contextlib.suppress(OSError):
        os.kill(pid, signal.SIGKILL)
    for child in children:
        _kill_with_descendants(child)


def wake(postmaster: int) -> None:
    """Make the archiver check for .ready files: SIGUSR1 sets its latch."""
    with contextlib.suppress(OSError):
        for archiver in _archivers(postmaster):
            os.kill(archiver, signal.SIGUSR1)


def _archivers(postmaster: int) -> dict[int, bytes]:
    # The title may include cluster_name: "postgres: n1: archiver archiving 0000…".
    titles = children_titled(postmaster, b"postgres: ")
    return {pid: t for pid, t in titles.items() if t.split(b": ")[-1].startswith(b"archiver")}

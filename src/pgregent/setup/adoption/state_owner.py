"""Leaves the state directory usable for the agent after root has run `adopt` or `release`.

The agent usually runs as the data directory's owner, and could not open root's files.
"""

import os
import stat
from contextlib import suppress
from pathlib import Path

from pgregent.common.utilities.atomic_files import file_errors, fsync_dir
from pgregent.member.agent.settings import make_dir
from pgregent.operations.client.output import say


def make_state_dir(state_dir: Path, data_dir: Path) -> None:
    """Create the state directory. Root gives it to the data directory's owner, which grants nothing
    to a user who could replace the directory anyway. If only root could, the directory stays
    root's, because an agent that runs as root trusts it. So does that of a member without a data
    directory. Raises Refused."""
    owner = None
    with file_errors(f"could not read the owner of {data_dir}"), suppress(FileNotFoundError):
        owner = data_dir.stat()
    make_dir(state_dir)
    if os.geteuid() != 0 or owner is None:
        return
    with file_errors(f"could not change the owner of {state_dir}"):
        parent = state_dir.parent.stat()
        if parent.st_uid == 0 and not parent.st_mode & (stat.S_IWGRP | stat.S_IWOTH):
            say(
                f"warning: only root can write to {state_dir.parent}, so {state_dir.name} belongs "
                "to root; unless the agent runs as root, first run "
                f"`chown {owner.st_uid} {state_dir.parent}; chown -R {owner.st_uid} {state_dir}`"
            )
            return
        os.chown(state_dir, owner.st_uid, owner.st_gid, follow_symlinks=False)
        fsync_dir(state_dir)


def hand_over_files(state_dir: Path) -> None:
    """Give root's files in the state directory to that directory's owner. Raises Refused."""
    if os.geteuid() != 0 or not state_dir.is_dir():  # `release` renames the directory.
        return
    with file_errors(f"could not change the owner of the files in {state_dir}"):
        owner = state_dir.stat()
        if owner.st_uid == 0:
            return
        for _, folders, files, parent in os.fwalk(state_dir):
            for name in (*folders, *files):
                if _is_roots_own(os.stat(name, dir_fd=parent, follow_symlinks=False)):
                    _hand_over(name, parent, owner)


def _hand_over(name: str, parent: int, owner: os.stat_result) -> None:
    fd = os.open(name, os.O_RDONLY | os.O_NOFOLLOW | os.O_NONBLOCK | os.O_CLOEXEC, dir_fd=parent)
    try:
        if _is_roots_own(os.fstat(fd)):  # The directory's owner may have replaced it meanwhile.
            os.fchown(fd, owner.st_uid, owner.st_gid)
            os.fsync(fd)
    finally:
        os.close(fd)


def _is_roots_own(found: os.stat_result) -> bool:
    """Return whether this is root's folder, or root's file that has no name elsewhere."""
    is_single_file = stat.S_ISREG(found.st_mode) and found.st_nlink == 1
    return found.st_uid == 0 and (is_single_file or stat.S_ISDIR(found.st_mode))

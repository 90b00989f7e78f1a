"""Keeps a repair from continuing while a command of an earlier attempt still writes.

The command ends with its agent, but its child processes may not. They inherit a locked file.
"""

import fcntl
from collections.abc import Generator
from contextlib import contextmanager, suppress

from pgregent.common.utilities.atomic_files import create_file, file_errors, remove_file
from pgregent.common.utilities.file_locks import try_flock
from pgregent.core.errors import Refused
from pgregent.postgres.instance import Directories

LOCK_FILE = "repair.lock"


@contextmanager
def command_lock(dirs: Directories) -> Generator[int]:
    """Yield the descriptor for the command to inherit. A command that has succeeded may leave a
    helper running, such as ssh's, so its lock is removed. Raises Refused."""
    path = dirs.state_dir / LOCK_FILE
    remove_file(path)
    with file_errors(f"could not lock {path}"):
        file = create_file(path, None)
        fcntl.flock(file, fcntl.LOCK_EX)
    with file:
        yield file.fileno()
    remove_file(path)


def require_no_command(dirs: Directories) -> None:
    """Raise Refused if a process of an earlier command is still running."""
    path = dirs.state_dir / LOCK_FILE
    with file_errors(f"could not lock {path}"), suppress(FileNotFoundError), path.open() as file:
        if not try_flock(file):
            raise Refused(
                "a program of an interrupted repair is still running: wait for it, or end the "
                f"processes that `fuser {path}` lists",
                "busy",
            )

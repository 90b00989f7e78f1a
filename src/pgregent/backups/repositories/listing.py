"""Reads the names of a WAL archive in a child process.

An archive has millions of names. In the agent, they would take hundreds of megabytes, and hold the
GIL for so long that the primary could lose its lease.
"""

import sys
from pathlib import Path

from pgregent.adapters.postgres.process import tools
from pgregent.backups.decisions.archived_names import ArchivedNames
from pgregent.backups.repositories.repository import READ_TIMEOUT_S
from pgregent.core.errors import Refused

_PROGRAM = Path(__file__).with_name("reduce_listing.py")


async def read_names(path: Path) -> ArchivedNames:
    """`path` is the archive's directory, or a file that lists it. Raises Refused, Unavailable."""
    directories: dict[str, int] = {}
    others: set[str] = set()

    def on_line(line: str) -> None:
        match line.split():
            case ["directory", name, bits]:
                directories[name] = int(bits, 16)
            case ["file", name]:
                others.add(name)
            case _:
                pass

    argv = [sys.executable, "-I", "-S", str(_PROGRAM), str(path.absolute())]
    ended = await tools.run(argv, owner=None, timeout=READ_TIMEOUT_S, on_line=on_line)
    if ended.code:
        raise Refused(f"could not list {path}: {ended.output_tail}")
    return ArchivedNames(directories, frozenset(others))

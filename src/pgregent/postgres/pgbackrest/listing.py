"""Reads the listing of a WAL archive, or of backups, in a child process.

An archive has millions of names. In the agent, they would take hundreds of megabytes, and hold the
GIL for so long that the primary could lose its lease.
"""

import asyncio
import os
import sys
from collections.abc import Callable, Sequence
from pathlib import Path

from pgregent.core.errors import Refused
from pgregent.postgres.instance import Directories
from pgregent.postgres.pgbackrest.decisions.archived_names import ArchivedNames
from pgregent.postgres.pgbackrest.programs import READ_TIMEOUT_S, run, scratch_dir
from pgregent.postgres.programs import tools
from pgregent.postgres.programs.progress import family_counters

LISTING_TIMEOUT_S = 1800.0
"""For a listing of backups without progress. An object store lists a thousand with each request."""

type OnSize = Callable[[str, int | None], object]
"""Gets a backup's label, and its bytes of data; None if its manifest is gone."""


async def read_names(path: Path) -> ArchivedNames:
    """Return the names of the archived files. `path` is the archive's directory, or a file that
    lists it. Raises Refused, Unavailable."""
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

    await _reduce("reduce_listing.py", path, on_line, idle=READ_TIMEOUT_S)
    return ArchivedNames(directories, frozenset(others))


async def measure_listings(
    dirs: Directories, argv: Sequence[str], on_size: OnSize, on_reached: Callable[[str], object]
) -> Sequence[str]:
    """Run a program that lists backups, and return its messages. The listings pass through a pipe,
    because they could fill the data directory's disk. Raises Refused, Unavailable."""
    last_reached = ""

    def note_reached(name: str) -> None:
        nonlocal last_reached
        last_reached = name
        on_reached(name)

    def activity(pid: int) -> object:
        """An agent in a container may be unable to read the program's counters."""
        return last_reached, family_counters(pid)

    async with scratch_dir(dirs) as scratch:
        os.mkfifo(pipe := scratch / "output", 0o600)
        if owner := dirs.owner:
            os.chown(pipe, owner.uid, owner.gid, follow_symlinks=False)
        failure = "`pgbackrest repo-ls` failed"
        listing = run(dirs, argv, failure, output=pipe, idle=LISTING_TIMEOUT_S, activity=activity)
        writer = asyncio.create_task(listing)
        reader = asyncio.create_task(read_sizes(pipe, on_size, note_reached))
        try:
            said, _ = await asyncio.gather(writer, reader)
        finally:
            # If one has failed to start, the other would wait for it forever.
            writer.cancel()
            reader.cancel()
            await asyncio.gather(writer, reader, return_exceptions=True)
    return said


async def read_sizes(path: Path, on_size: OnSize, on_reached: Callable[[str], object]) -> None:
    """Read listings of backups, as `reduce_sizes.py` describes them. `path` may be a pipe. Raises
    Refused, Unavailable."""

    def on_line(line: str) -> None:
        match line.split():
            case ["reached", label]:
                on_reached(label)
            case ["bytes", label, number]:
                on_size(label, int(number))
            case ["gone", label]:
                on_size(label, None)
            case _:
                pass

    await _reduce("reduce_sizes.py", path, on_line, idle=tools.IDLE_TIMEOUT_S)


async def _reduce(program: str, path: Path, on_line: tools.OnLine, *, idle: float) -> None:
    script = Path(__file__).with_name(program)
    argv = [sys.executable, "-I", "-S", str(script), str(path.absolute())]
    ended = await tools.run(
        argv, owner=None, timeout=tools.NO_TIMEOUT_S, idle=idle, on_line=on_line
    )
    if ended.code:
        raise Refused(f"could not list {path}: {ended.output_tail}")

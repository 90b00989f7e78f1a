"""Runs the programs that read a repository, and gives them a directory for their output."""

import asyncio
import os
import re
import shlex
import shutil
import tempfile
from collections.abc import AsyncGenerator, Callable, Mapping, Sequence
from contextlib import asynccontextmanager
from pathlib import Path

from pgregent.common.utilities.atomic_files import file_errors, set_owner
from pgregent.postgres.instance import Directories
from pgregent.postgres.programs import tools
from pgregent.postgres.programs.environment import script_environment
from pgregent.postgres.programs.progress import family_counters

SCRATCH_PREFIX = "restore.tmp-"
READ_TIMEOUT_S = 600.0
"""For one file of the archive, or for a listing without progress."""


async def run(
    dirs: Directories,
    argv: Sequence[str | Path],
    failure: str,
    *,
    output: Path | None = None,
    env: Mapping[str, str] | None = None,
    timeout: float = tools.NO_TIMEOUT_S,
    idle: float | None = None,
    activity: Callable[[int], object] = family_counters,
) -> Sequence[str]:
    """Run a program as PostgreSQL's user, and return its last messages. Its standard output goes to
    the file `output`: many lines would hold up the agent's loop. Raises CommandFailed, Unavailable.
    """
    words = [str(word) for word in argv]
    if output is not None:
        words = ["/bin/sh", "-c", f'exec "$@" > {shlex.quote(str(output))}', "sh", *words]
    full_env = {**script_environment(dirs.owner), **(env or {})}
    ended = await tools.run(
        words, owner=dirs.owner, timeout=timeout, idle=idle, activity=activity, env=full_env
    )
    if ended.code:
        # pgBackRest quotes a malformed line of its configuration, which may have a passphrase.
        said = re.sub(r"(\[029\]: .*? at line \d+): .*", r"\1", ended.output_tail)
        raise tools.CommandFailed(f"{failure}: {said}", ended.code)
    return ended.lines


@asynccontextmanager
async def scratch_dir(dirs: Directories) -> AsyncGenerator[Path]:
    """Yield a temporary directory of PostgreSQL's user. An OSError becomes Refused."""
    parent = dirs.state_dir.absolute() if os.access(dirs.state_dir, os.W_OK) else None
    with file_errors("could not access", name_file=True):
        path = Path(tempfile.mkdtemp(prefix=SCRATCH_PREFIX, dir=parent))
        try:
            set_owner(path, dirs.owner)
            yield path
        finally:
            await asyncio.to_thread(shutil.rmtree, path, ignore_errors=True)

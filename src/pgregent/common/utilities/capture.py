"""Runs those of PostgreSQL's programs that only print something."""

import os
import subprocess
from pathlib import Path

from pgregent.common.ports.time_limits import time_limit
from pgregent.common.utilities.atomic_files import Owner, file_error
from pgregent.common.utilities.root_safety import run_as
from pgregent.core.errors import Unavailable


def tool_environment() -> dict[str, str]:
    """Return the environment for PostgreSQL's tools: English messages, and none of our secrets."""
    kept = {name: os.environ[name] for name in ("PATH", "LD_LIBRARY_PATH") if name in os.environ}
    return kept | {"LC_ALL": "C"}


def capture(
    program: Path, *arguments: str, timeout: float, owner: Owner | None = None
) -> subprocess.CompletedProcess[str]:
    """Run one of PostgreSQL's programs that ends at once. Blocks. Raises Refused if it cannot be
    run, and Unavailable if it is killed after `time_limit(timeout)`."""
    timeout = time_limit(timeout)
    try:
        return subprocess.run(
            [program, *arguments],
            check=False,
            stdin=subprocess.DEVNULL,
            capture_output=True,
            encoding="utf-8",
            errors="replace",
            timeout=timeout,
            env=tool_environment(),
            cwd="/",
            **run_as(program, owner),
        )
    except OSError as error:
        raise file_error(error, f"could not run {program}") from error
    except subprocess.TimeoutExpired as error:
        reason = f"{program.name} did not finish within {timeout:g} s"
        raise Unavailable("postgres", reason) from error

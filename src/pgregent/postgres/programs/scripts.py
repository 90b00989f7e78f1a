"""Runs one of the operator's scripts, as the agent's user and without a shell."""

import asyncio
import contextlib
import os
import signal
from functools import partial
from pathlib import Path

from pgregent.postgres.programs.environment import callback_environment
from pgregent.postgres.programs.installation import die_with_parent

SCRIPT_KILL_TIMEOUT_S = 0.5


async def run_script(argv: tuple[str, ...], *, ends_with_agent: bool = False) -> str:
    """Return why the script failed; empty if it did not. Cancelling this kills its process group.
    With `ends_with_agent`, the kernel kills its first process if the agent is killed."""
    try:
        process = await asyncio.create_subprocess_exec(
            *argv,
            stdin=asyncio.subprocess.DEVNULL,
            env=callback_environment(),
            start_new_session=True,
            preexec_fn=partial(die_with_parent, os.getpid()) if ends_with_agent else None,
        )
    except OSError as error:
        return f"could not run {argv[0]}: {error.strerror}"
    with contextlib.suppress(OSError):
        # The agent is protected from the OOM killer; its scripts must not be.
        Path(f"/proc/{process.pid}/oom_score_adj").write_text("0")
    try:
        code = await process.wait()
    finally:
        if process.returncode is None:
            with contextlib.suppress(ProcessLookupError, PermissionError):
                os.killpg(process.pid, signal.SIGKILL)
            # A process that is blocked on disk I/O dies only when the I/O completes.
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(SCRIPT_KILL_TIMEOUT_S):
                    await process.wait()
    return f"{argv[0]} exited with code {code}" if code else ""

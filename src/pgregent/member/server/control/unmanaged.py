"""Finds and shuts down a server that no guard started, such as Patroni's."""

import asyncio
import contextlib
import logging
import os
import signal
import time
from collections.abc import Callable
from pathlib import Path

from pgregent.core.errors import Refused, Unavailable
from pgregent.member.server.process import archiver
from pgregent.member.server.process.guard_client import is_guard_running
from pgregent.member.server.promotion import promotion
from pgregent.member.server.server_config import ServerConfig
from pgregent.postgres.connections import sql
from pgregent.postgres.instance import Instance
from pgregent.postgres.programs.progress import Progress
from pgregent.postgres.system.postmaster import (
    PID_FILE_COPY,
    kill_data_dir_processes,
    pid_file_head,
    postmaster_of,
)

SHUTDOWN_POLL_S = 0.01
ARCHIVER_TIMEOUT_S = 0.5

OnKill = Callable[[str, float | None], None]

log = logging.getLogger("pgregent")


def session(
    instance: Instance, timeout: float = 5.0, database: str = ""
) -> contextlib.AbstractAsyncContextManager[sql.Connection]:
    """Connect the way the agent will. Raises Unavailable."""
    return sql.session(_address(instance), instance.superuser, timeout=timeout, dbname=database)


def _address(instance: Instance) -> sql.Server:
    """Return the server's address. With use_unix_socket, take the directory from postmaster.pid:
    this server has no socket in the agent's own directory yet."""
    if instance.use_unix_socket:
        with contextlib.suppress(OSError, IndexError):
            lines = (instance.data_dir / "postmaster.pid").read_text().splitlines()
            if folder := lines[4].strip():
                return sql.Server(str(instance.data_dir / folder), instance.port)
    return instance.local


async def shut_down(config: ServerConfig, on_kill: OnKill) -> None:
    """Shut down a server that no guard started, so that the guard can start it. Checkpoint first,
    to shorten the shutdown checkpoint, which clients wait for. A shutdown that makes no progress is
    killed before the guard starts. Raises Unavailable."""
    postmaster = foreign_postmaster(config.data_dir, config.state_dir)
    if postmaster is None:
        return
    log.info("shutting down PostgreSQL (process %d), which runs without a guard", postmaster)
    with contextlib.suppress(Unavailable, Refused):
        async with session(config, timeout=2.0) as conn:
            await promotion.checkpoint(conn, postmaster)
    await _fast_shutdown(config, postmaster, on_kill)


async def shut_down_manually_started(config: ServerConfig, on_kill: OnKill) -> int | None:
    """Shut down a server that was started manually while the guard runs. Return the pid of its
    postmaster, or None if there is no such server.

    The shutdown starts at once, even on a primary with clients: no guard would stop that primary
    when its lease expires, and the standbys may already follow another one. Raises Unavailable.
    """
    postmaster = await asyncio.to_thread(postmaster_of, config.data_dir)
    if postmaster is None:
        return None
    log.warning("shutting down PostgreSQL (process %d), which the agent did not start", postmaster)
    await _fast_shutdown(config, postmaster, on_kill)
    await kill_data_dir_processes(config.data_dir)
    return postmaster


async def _fast_shutdown(config: ServerConfig, postmaster: int, on_kill: OnKill) -> None:
    """Request a fast shutdown, and wait as long as it makes progress. The caller kills the rest."""
    began = time.monotonic()
    progress = Progress(postmaster)
    with contextlib.suppress(ProcessLookupError):
        os.kill(postmaster, signal.SIGINT)
    while postmaster_of(config.data_dir) == postmaster:
        waited = time.monotonic() - began
        if (
            0 < config.limits.stop_limit < waited
            or await progress.idle_for() > config.limits.stop_timeout
        ):
            on_kill(f"a server without a guard had not shut down after {waited:.0f} s", None)
            await asyncio.to_thread(archiver.kill_command, config, postmaster)
            return
        if waited > ARCHIVER_TIMEOUT_S:
            await asyncio.to_thread(archiver.stop, config, postmaster)
        await asyncio.sleep(SHUTDOWN_POLL_S)


def foreign_postmaster(data_dir: Path, state_dir: Path) -> int | None:
    """Return the pid of a postmaster in `data_dir` that no guard of `state_dir` started. None if
    there is none, or if a guard is running. Raises Unavailable."""
    if is_guard_running(state_dir) or (pid := postmaster_of(data_dir)) is None:
        return None
    try:
        ours = (state_dir / PID_FILE_COPY).read_bytes() == pid_file_head(data_dir)
    except OSError:
        return pid if postmaster_of(data_dir) == pid else None
    return None if ours else pid

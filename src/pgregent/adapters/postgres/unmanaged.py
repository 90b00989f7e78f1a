"""Inspects and shuts down a server that no guard started, such as Patroni's."""

import asyncio
import contextlib
import logging
import os
import signal
import time
from dataclasses import dataclass
from pathlib import Path

from psycopg import ProgrammingError
from psycopg.conninfo import conninfo_to_dict

from pgregent.adapters.postgres import promotion, sql
from pgregent.adapters.postgres.postmaster import (
    PID_FILE_COPY,
    kill_data_dir_processes,
    pid_file_head,
    postmaster_of,
)
from pgregent.adapters.postgres.process import archiver, tools
from pgregent.adapters.postgres.process.guard_client import is_guard_running
from pgregent.adapters.postgres.process.progress import Progress
from pgregent.adapters.postgres.queries import slots as slot_queries
from pgregent.adapters.postgres.queries import status as status_queries
from pgregent.adapters.postgres.server_config import ServerConfig
from pgregent.adapters.postgres.wal.timelines import parse_history, read_history
from pgregent.core.errors import Refused, Unavailable
from pgregent.migration.decisions.adoption import DataDir, EndedTimeline

_STANDBYS = (
    "SELECT pid FROM pg_stat_replication WHERE state = 'streaming' AND replay_lsn IS NOT NULL"
)
"""Excludes pg_receivewal, which replays nothing."""
SHUTDOWN_POLL_S = 0.01
ARCHIVER_TIMEOUT_S = 0.5
POSTGRES_TIMEOUT_S = 10.0

log = logging.getLogger("pgregent")


@dataclass(frozen=True, slots=True)
class Inspection:
    """A data directory, and the standbys that stream through slots which pgregent would keep."""

    data: DataDir
    standbys: tuple[str, ...] = ()


async def inspect(config: ServerConfig) -> Inspection:
    """Inspect the data directory: query its server if one runs, else read its files. Raises
    Refused, and Unavailable if the agent could not log in to the server."""
    if foreign_postmaster(config.data_dir, config.state_dir) is None:
        return Inspection(_inspect_files(config))
    async with session(config) as conn:
        status = await status_queries.observe(conn)
        users = await slot_queries.slot_users(conn)
        has_standbys = bool(await sql.fetch(conn, _STANDBYS))
    data = DataDir(
        system_id=str(status.system_identifier),
        timeline=status.timeline,
        is_standby=status.in_recovery,
        wal_end=status.flush_lsn,
        lineage=_lineage(config, status.timeline),
        followed=has_standbys,
    )
    standbys = tuple(name for slot, name in users.items() if slot == config.slot_of(name))
    return Inspection(data, standbys)


def session(
    config: ServerConfig, timeout: float = 5.0
) -> contextlib.AbstractAsyncContextManager[sql.Connection]:
    """Connect the way the agent will. Raises Unavailable."""
    return sql.session(_address(config), config.superuser, timeout=timeout)


async def read_application_name(config: ServerConfig) -> str:
    """Return the application_name in this standby's primary_conninfo, or an empty string. Patroni
    sets it to the member's name."""
    arguments = ("-C", "primary_conninfo", *config.path_arguments)
    code, output = await tools.run_postgres(
        config.bin_dir, arguments, config.owner, timeout=POSTGRES_TIMEOUT_S
    )
    with contextlib.suppress(IndexError, ProgrammingError):
        return str(conninfo_to_dict(output[-1] if code == 0 else "").get("application_name", ""))
    return ""


def _address(config: ServerConfig) -> sql.Server:
    """Return the server's address. With use_unix_socket, take the directory from postmaster.pid:
    this server has no socket in the agent's own directory yet."""
    if config.use_unix_socket:
        with contextlib.suppress(OSError, IndexError):
            lines = (config.data_dir / "postmaster.pid").read_text().splitlines()
            if folder := lines[4].strip():
                return sql.Server(str(config.data_dir / folder), config.port)
    return config.local


def _inspect_files(config: ServerConfig) -> DataDir:
    control = config.control_data()
    signals = ("standby.signal", "recovery.signal")
    standby = "recovery" in control.state or any((config.data_dir / s).exists() for s in signals)
    timeline = control.newest_timeline
    return DataDir(
        system_id=str(control.system_identifier),
        timeline=timeline,
        is_standby=standby,
        wal_end=control.checkpoint_lsn if control.state == "shut down" else 0,
        lineage=_lineage(config, timeline),
    )


def _lineage(config: ServerConfig, timeline: int) -> tuple[EndedTimeline, ...]:
    history = read_history(config.data_dir, timeline)
    return tuple(
        EndedTimeline(timeline=e.timeline, at_lsn=e.switch_lsn) for e in parse_history(history)
    )


async def shut_down(config: ServerConfig) -> None:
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
    await _fast_shutdown(config, postmaster)


async def shut_down_manually_started(config: ServerConfig) -> int | None:
    """Shut down a server that was started manually while the guard runs. Return the pid of its
    postmaster, or None if there is no such server.

    The shutdown starts at once, even on a primary with clients: no guard would stop that primary
    when its lease expires, and the standbys may already follow another one. Raises Unavailable.
    """
    postmaster = await asyncio.to_thread(postmaster_of, config.data_dir)
    if postmaster is None:
        return None
    log.warning("shutting down PostgreSQL (process %d), which the agent did not start", postmaster)
    await _fast_shutdown(config, postmaster)
    await kill_data_dir_processes(config.data_dir)
    return postmaster


async def _fast_shutdown(config: ServerConfig, postmaster: int) -> None:
    """Request a fast shutdown, and wait for it as long as it makes progress."""
    began = time.monotonic()
    progress = Progress(postmaster)
    with contextlib.suppress(ProcessLookupError):
        os.kill(postmaster, signal.SIGINT)
    while postmaster_of(config.data_dir) == postmaster:
        waited = time.monotonic() - began
        if 0 < config.stop_limit < waited or await progress.idle_for() > config.stop_timeout:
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

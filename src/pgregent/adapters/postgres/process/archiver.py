"""Wakes the archiver, and ends that of a server that shuts down.

PostgreSQL's shutdown waits for the archiver, and the archiver for archive_command, without a limit.
"""

import contextlib
import os
import signal
import time

from pgregent.adapters.postgres.postmaster import children_titled, process_stat
from pgregent.adapters.postgres.server_config import ServerConfig
from pgregent.adapters.postgres.wal.control_file import controldata
from pgregent.core.errors import Refused, Unavailable

COMMAND_PATIENCE_S = 1.0
"""Seconds that an archive_command may run before it is ended. One that works mostly takes less, and
`cp` leaves a truncated file if it is ended."""
TICKS = os.sysconf("SC_CLK_TCK")


def end(config: ServerConfig, postmaster: int) -> None:
    """End the archiver if the shutdown checkpoint is written; else do nothing.

    After SIGTERM the archiver begins no other command (without it, PostgreSQL's pgarch.c tries a
    failing one three times), and exits once a signal has ended the command that runs. The segment
    stays marked as not archived."""
    with contextlib.suppress(Refused, Unavailable, OSError):
        if not controldata(config.bin_dir, config.data_dir).shut_down:
            return
        for archiver in _archivers(postmaster):
            os.kill(archiver, signal.SIGTERM)
            for command in children_titled(archiver, b""):
                if _age(command) > COMMAND_PATIENCE_S:
                    os.kill(command, signal.SIGTERM)


def wake(postmaster: int) -> None:
    """Have the archiver look for files that wait: SIGUSR1 sets its latch."""
    with contextlib.suppress(OSError):
        for archiver in _archivers(postmaster):
            os.kill(archiver, signal.SIGUSR1)


def _archivers(postmaster: int) -> list[int]:
    # The title may include cluster_name: "postgres: n1: archiver archiving 0000…".
    titles = children_titled(postmaster, b"postgres: ")
    return [pid for pid, title in titles.items() if title.split(b": ")[-1].startswith(b"archiver")]


def _age(pid: int) -> float:
    process = process_stat(pid)
    return time.clock_gettime(time.CLOCK_BOOTTIME) - process.born / TICKS if process else 0.0

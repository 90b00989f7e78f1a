"""The upstream cluster's WAL archive, as a standby cluster sees it: command and timelines."""

import asyncio
import os
import time

from pgregent.common.utilities.atomic_files import remove_file, write_file
from pgregent.common.utilities.failure_log import warn_once
from pgregent.common.utilities.timeline_history import history_name, is_stub
from pgregent.common.utilities.wal_names import format_lsn
from pgregent.core.errors import Refused, Unavailable
from pgregent.core.types.observation import Problem
from pgregent.core.types.problem_kinds import STANDBY_STUCK
from pgregent.core.types.register import Position
from pgregent.member.server.archive import restore_command
from pgregent.member.server.server_config import ServerConfig
from pgregent.member.server.standby.divergence import divergence_point
from pgregent.postgres.instance import Directories
from pgregent.postgres.wal import timelines
from pgregent.postgres.wal.segments import segment_size

COMMAND_FILE = "standby_cluster.restore_command"
"""The file in the state directory that saves the command for the promotion, which starts when the
standby_cluster section is removed from the configuration."""
NO_ARCHIVE = "false"
"""The restore_command of a replaced cluster while it is being reopened."""
GAP_SEARCH_S = 5.0
"""Seconds to keep searching for history files after a missing one."""


def save_command(config: ServerConfig) -> None:
    """Save a standby cluster's restore_command; in other clusters, remove it. Raises Refused."""
    if config.upstream_cluster is not None and config.restore_command:
        write_file(config.state_dir / COMMAND_FILE, config.restore_command)
    elif os.path.exists(config.state_dir / COMMAND_FILE):  # A sync would delay a new primary.
        remove_file(config.state_dir / COMMAND_FILE)


def command(config: ServerConfig) -> str:
    """Return this member's current or last restore_command as a standby cluster; "" if none."""
    if config.upstream_cluster is not None:
        return config.restore_command
    try:
        return (config.state_dir / COMMAND_FILE).read_text()
    except FileNotFoundError:
        return ""
    except OSError as error:
        warn_once(f"the upstream cluster's archive will not be replayed: {error}")
        return ""


def divergence_problems(dirs: Directories, end: Position) -> tuple[Problem, ...]:
    """Report if a server that runs restore_command itself has replayed, up to `end`, WAL that a
    failover discarded. PostgreSQL then fetches the new history file, but stays on its old timeline
    forever. Raises Refused."""
    timeline, theirs = timelines.newest_timeline(dirs.data_dir)
    ours = timelines.read_history(dirs.data_dir, end.timeline)
    if timeline <= end.timeline or not (fork := divergence_point(end, ours, timeline, theirs)):
        return ()
    text = (
        f"this standby cluster has replayed WAL past {format_lsn(fork)}, where timeline {timeline} "
        "in the archive forks, and cannot follow that timeline: set standby_cluster.host so that "
        "its members can be rewound"
    )
    return (Problem(kind=STANDBY_STUCK, text=text),)


class ArchivedTimelines:
    """The history files found in the archive so far."""

    def __init__(self, config: ServerConfig, timeout: float) -> None:
        self.config = config
        self._timeout = timeout
        self._found: dict[int, bytes] = {}

    @property
    def newest(self) -> int:
        """The highest timeline found, on any branch; 0 if there is none."""
        return max(self._found, default=0)

    async def lineage(self, system_id: int, end: Position, gap: int = 0) -> restore_command.Lineage:
        """Return the newest timeline that WAL ending at `end` can follow. The search continues past
        up to `gap` consecutive missing history files. Raises Refused."""
        local = await asyncio.to_thread(timelines.history_files, self.config.data_dir)
        await self._search(end.timeline, max(local, default=1), gap)
        ours = local.get(end.timeline, b"")
        size = await asyncio.to_thread(segment_size, self.config.data_dir)
        real = {
            number: history
            for files in (self._found, local)
            for number, history in files.items()
            if number > end.timeline and not is_stub(history)
        }
        for number in sorted(real, reverse=True):
            if not divergence_point(end, ours, number, real[number]):
                return restore_command.Lineage(
                    system_id=system_id, timeline=number, history=real[number], segment_size=size
                )
        return restore_command.Lineage(
            system_id=system_id, timeline=end.timeline, history=ours, segment_size=size
        )

    async def _search(self, above: int, known: int, gap: int) -> None:
        """Fetch history files in order. Timelines up to `known` exist, even if not archived."""
        number = max(above, self.newest)
        found_at = time.monotonic()
        while number <= max(known, above, self.newest) + gap:
            number += 1
            try:
                name = history_name(number)
                config = self.config
                path = await restore_command.fetch(
                    config, config.data_dir, name, timeout=self._timeout
                )
                self._found[number] = path.read_bytes()
                found_at = time.monotonic()
                path.unlink()
            except Refused, OSError:
                if time.monotonic() - found_at > GAP_SEARCH_S:
                    return
            except Unavailable:
                return

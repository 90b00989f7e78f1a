"""Gives a rewind the WAL that the two servers have removed, from the archive.

pg_rewind reads the target's own WAL from the last checkpoint before the fork on. Its option
`--restore-target-wal` would need restore_command in PostgreSQL's configuration, where the agent
never puts it (see archive/restore_command.py). So the agent restores those segments itself. The
source's WAL after the fork is restored later, while the rewound server starts.
"""

import asyncio
import contextlib
from pathlib import Path

from pgregent.common.ports.postgres import Upstream
from pgregent.common.utilities.atomic_files import remove_file
from pgregent.common.utilities.timeline_history import fork_point
from pgregent.common.utilities.wal_names import segment_number
from pgregent.core.errors import Refused
from pgregent.core.reasons import CANNOT_REWIND
from pgregent.member.server.archive import restore_command
from pgregent.member.server.archive.restore_command import Lineage, NotArchived
from pgregent.member.server.server_config import ServerConfig
from pgregent.postgres.datadir import pg_rewind
from pgregent.postgres.formats import conf_format
from pgregent.postgres.queries import status as status_queries
from pgregent.postgres.queries import wal as wal_queries
from pgregent.postgres.wal.control_file import ControlData
from pgregent.postgres.wal.timelines import read_history, segment_in_history


async def check_source_wal(config: ServerConfig, source: Upstream, control: ControlData) -> None:
    """Raise Refused unless `source` or the archive has the first WAL that the rewound server will
    need from them. Raises Unavailable."""
    async with config.remote_session(source) as conn:
        timeline = (await status_queries.observe(conn)).timeline
        history = await wal_queries.history(conn, timeline)
        fork = fork_point(history, control.newest_timeline)
        if fork is None or await wal_queries.has_wal(conn, fork + 1):
            return
    size = control.wal_segment_size
    name = segment_in_history(history, timeline, fork // size, size)
    try:
        fetched = await restore_command.fetch(config, config.data_dir, name)
    except Refused as error:
        raise _lacking(
            config.restore_command, f"{source.name} has removed WAL segment {name}", error
        ) from error
    await asyncio.to_thread(remove_file, fetched)


async def dry_run(config: ServerConfig, control: ControlData, login: conf_format.Upstream) -> bool:
    """Like `pg_rewind.dry_run`, and restore the segments that it misses. Raises Refused,
    Unavailable."""
    own = await _OwnWal.read(config, control)
    try:
        while True:
            try:
                return await pg_rewind.dry_run(config.bin_dir, config.data_dir, login, config.owner)
            except pg_rewind.MissingWal as missing:
                await own.restore_around(missing)
    except Refused:
        await asyncio.to_thread(own.remove_restored)  # They may have filled the disk.
        raise


class _OwnWal:
    """Restores the stopped server's own removed segments."""

    def __init__(self, config: ServerConfig, lineage: Lineage) -> None:
        self._config = config
        self._lineage = lineage
        self._restored: list[str] = []

    @classmethod
    async def read(cls, config: ServerConfig, control: ControlData) -> _OwnWal:
        timeline = control.newest_timeline
        lineage = Lineage(
            system_id=control.system_identifier,
            timeline=timeline,
            history=await asyncio.to_thread(read_history, config.data_dir, timeline),
            segment_size=control.wal_segment_size,
        )
        return cls(config, lineage)

    async def restore_around(self, missing: pg_rewind.MissingWal) -> None:
        """Restore the missing segment, and those that pg_rewind will probably ask for next: the
        later ones, and as many earlier ones as have been restored so far. Its search for the
        checkpoint then has to be repeated only a few times."""
        earlier = len(self._restored)
        try:
            await self._restore(missing.segment)
        except Refused as error:
            raise _lacking(self._config.restore_command, str(missing), error) from error
        number = segment_number(missing.segment, self._lineage.segment_size)
        with contextlib.suppress(NotArchived):
            later = number + 1
            while not self._path(name := self._lineage.segment_name(later)).exists():
                await self._restore(name)
                later += 1
        with contextlib.suppress(NotArchived):
            for before in reversed(range(max(number - earlier, 1), number)):
                await self._restore(self._lineage.segment_name(before))

    async def _restore(self, name: str) -> None:
        if name in self._restored:
            raise Refused(f"{name} has been restored already")
        path = await restore_command.fetch(self._config, self._config.data_dir, name)
        await asyncio.to_thread(restore_command.install, self._config, path, name, self._lineage)
        self._restored.append(name)

    def remove_restored(self) -> None:
        for name in self._restored:
            remove_file(self._path(name))
            remove_file(self._path(f"archive_status/{name}.done"))

    def _path(self, name: str) -> Path:
        return self._config.data_dir / "pg_wal" / name


def _lacking(restore_command: str, need: str, error: Refused) -> Refused:
    """Return the error for missing WAL. It is retried if there is an archive, which may be down."""
    return Refused(f"{need}, and {error}", "" if restore_command else CANNOT_REWIND)

"""Rewinds a former primary with pg_rewind, so that it can follow the new one."""

import asyncio
import itertools
import logging
import os
from contextlib import ExitStack
from dataclasses import replace
from pathlib import Path

from pgregent.common.ports.postgres import Upstream
from pgregent.common.utilities.asyncio_tasks import FileRunner
from pgregent.common.utilities.atomic_files import file_errors
from pgregent.core.errors import Refused, Unavailable
from pgregent.core.reasons import CANNOT_REWIND, REWIND_NOT_BEGUN
from pgregent.member.server.conf import tls_files
from pgregent.member.server.conf.passfile import prepare_tools_login
from pgregent.member.server.datadir import clone, rewind_archive, rewind_wal
from pgregent.member.server.process.shutdown import NO_LIMIT
from pgregent.member.server.server_config import ServerConfig
from pgregent.postgres.connections import sql
from pgregent.postgres.datadir import pg_rewind
from pgregent.postgres.formats import conf_format
from pgregent.postgres.instance import Directories
from pgregent.postgres.queries import promotion as promotion_queries
from pgregent.postgres.queries import status as status_queries
from pgregent.postgres.system.postmaster import remove_stale_pid_file
from pgregent.postgres.wal.control_file import ControlData
from pgregent.postgres.wal.records import is_record_end

SOURCE_TIMEOUT = 60.0
"""Seconds for a login or query on the source, which may be very busy."""
WARN_EVERY = 300.0
"""Seconds between warnings while the source's checkpoint has not ended."""
_KEEPALIVES = {"keepalives_idle": "10", "keepalives_interval": "5", "keepalives_count": "10"}
_CHECKPOINT_TIMELINE = "SELECT timeline_id FROM pg_control_checkpoint()"

log = logging.getLogger("pgregent")


class Rewinder:
    """Undoes what the stopped server wrote since it diverged from a source."""

    def __init__(self, files: FileRunner) -> None:
        self._files = files
        self._announces_writing = False
        """Whether the last dry run has shown that pg_rewind says when it begins to write."""
        self._may_have_written = False

    async def prepare(self, config: ServerConfig, source: Upstream) -> None:
        """Do the part of a rewind that leaves the data usable. Raises Refused, Unavailable."""
        self._announces_writing = False
        theirs = await _checkpoint_at(config, source)
        control = await self._files(config.control_data)
        if _has_reached(control, theirs):
            return
        pg_rewind.check_shutdown(config.data_dir, control)
        await self._files(_check_no_shared_files, config)
        await rewind_archive.check_source_wal(config, source, control)
        login = await _login(config, source)
        if control.shut_down and not pg_rewind.needs_end_of_recovery(control):
            await self._files(remove_stale_pid_file, config.data_dir, config.state_dir)
            self._announces_writing = await rewind_archive.dry_run(config, control, login)
        else:
            # pg_rewind can examine this data only after a recovery, which changes it.
            server = sql.Server(source.host, source.port)
            async with sql.session(server, config.rewind_role, timeout=SOURCE_TIMEOUT):
                pass

    async def rewind(self, config: ServerConfig, source: Upstream) -> int:
        """Return the LSN at which the data becomes consistent. Raises Refused, Unavailable; with
        the code REWIND_NOT_BEGUN if the data is still usable."""
        self._may_have_written = False
        try:
            theirs = await _checkpoint_at(config, source)
            await self._files(remove_stale_pid_file, config.data_dir, config.state_dir)
            if not _has_reached(await self._files(config.control_data), theirs):
                await self._run(config, source, theirs.timeline)
            control = await self._files(config.control_data)
        except (Refused, Unavailable) as error:
            if self._may_have_written:
                raise
            raise Refused(str(error), REWIND_NOT_BEGUN) from error
        finally:
            self._announces_writing = False
        return max(control.min_recovery_end_lsn, theirs.flush_lsn)

    async def _run(self, config: ServerConfig, source: Upstream, timeline: int) -> None:
        files = self._files
        await files(_check_no_shared_files, config)
        # pg_rewind removes what it does not know from a tablespace's location, such as a clone.
        await files(clone.invalidate, config)
        cleanup = ExitStack()
        try:
            held = await files(rewind_wal.hold_open, config.data_dir, cleanup)
            await files(tls_files.save, config)
            await files(cleanup.enter_context, tls_files.make_writable(config))
            login = await _login(config, source)
            config_file = config.conf_file if config.config_dir else None
            self._may_have_written = not self._announces_writing
            is_rewound = await pg_rewind.run_pg_rewind(
                config.bin_dir,
                config.data_dir,
                login,
                config.owner,
                config_file=config_file,
                on_line=self._note_line,
            )
            self._may_have_written = True
            if is_rewound:
                await files(rewind_wal.put_back, config, held, timeline)
        finally:
            await files(cleanup.close)  # Frees the space of removed segments, which can be slow.

    def _note_line(self, line: str) -> None:
        self._may_have_written |= pg_rewind.BEGINS_WRITING in line


def _has_reached(control: ControlData, theirs: status_queries.PgStatus) -> bool:
    """Whether this server reached the source's timeline before it was stopped, so that there is
    nothing to undo. Ending its recovery would append a record to that timeline."""
    return control.shut_down and control.min_recovery_end_timeline == theirs.timeline


async def _login(config: ServerConfig, source: Upstream) -> conf_format.Upstream:
    return await prepare_tools_login(config, source, config.rewind_role, config.tools_passfile)


def _check_no_shared_files(dirs: Directories) -> None:
    """Refuse a rewind while a tablespace has the old version's directory from `pg_upgrade --link`.
    pg_rewind overwrites its files in full, and through their hard links the tables in use."""
    for folder in dirs.data_dir.glob("pg_tblspc/*/PG_*_*"):
        with file_errors("could not read", name_file=True):
            if not folder.name.startswith(f"PG_{dirs.major}_") and _has_hard_links(folder):
                raise Refused(
                    f"pg_rewind could damage the tables whose files are also linked in "
                    f"{folder.resolve()}: remove that directory if an upgrade has left it",
                    CANNOT_REWIND,
                )


def _has_hard_links(folder: Path) -> bool:
    files = (Path(parent, name) for parent, _, names in os.walk(folder) for name in names)
    return any(file.lstat().st_nlink > 1 for file in files)


async def _checkpoint_at(config: ServerConfig, source: Upstream) -> status_queries.PgStatus:
    """Run a checkpoint on `source` unless it has had one on its timeline, and return its status.
    Until then, a new primary's control file shows the old timeline, and pg_rewind would report that
    no rewind is required.

    The checkpoint's progress cannot be seen from here. The wait lasts as long as the connection,
    because a clone would need a checkpoint too.
    """
    role = replace(config.remote_role, options={**_KEEPALIVES, **config.remote_role.options})
    server = sql.Server(source.host, source.port)
    async with sql.session(
        server, role, timeout=SOURCE_TIMEOUT, superuser=config.is_remote_superuser
    ) as conn:
        status = await status_queries.observe(conn, timeout=SOURCE_TIMEOUT)
        timeline = await sql.value(conn, _CHECKPOINT_TIMELINE, timeout=SOURCE_TIMEOUT)
        # After a WAL switch, the rewound server would wait for the next record of an idle source.
        ends_with_record = not status.in_recovery and is_record_end(status.insert_lsn)
        if timeline == status.timeline and ends_with_record:
            return status
        warnings = asyncio.create_task(_warn_of_checkpoint(source))
        try:
            await promotion_queries.checkpoint(conn, timeout=NO_LIMIT)
        finally:
            warnings.cancel()
        return await status_queries.observe(conn, timeout=SOURCE_TIMEOUT)


async def _warn_of_checkpoint(source: Upstream) -> None:
    for count in itertools.count(1):
        await asyncio.sleep(WARN_EVERY)
        log.warning(
            "the rewind has waited %.0f s for a checkpoint on %s: check its checkpointer and disk",
            count * WARN_EVERY,
            source.name,
        )

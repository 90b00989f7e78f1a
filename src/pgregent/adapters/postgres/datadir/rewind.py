"""Rewinds a former primary with pg_rewind, so that it can follow the new one."""

import os
from contextlib import ExitStack
from pathlib import Path

from pgregent.adapters.postgres.atomic_files import FileRunner, file_errors
from pgregent.adapters.postgres.conf import tls_files
from pgregent.adapters.postgres.conf.passfile import prepare_tools_login
from pgregent.adapters.postgres.datadir import clone, rewind_wal
from pgregent.adapters.postgres.postmaster import remove_stale_pid_file
from pgregent.adapters.postgres.process import tools
from pgregent.adapters.postgres.queries import promotion as promotion_queries
from pgregent.adapters.postgres.queries import status as status_queries
from pgregent.adapters.postgres.server_config import ServerConfig
from pgregent.adapters.postgres.wal.control_file import controldata
from pgregent.core.errors import Refused
from pgregent.ports.postgres import Upstream


async def rewind(config: ServerConfig, files: FileRunner, source: Upstream) -> None:
    """Undo what this server wrote since it diverged from `source`, so that it can follow `source`.
    Raises Refused, Unavailable."""
    theirs = await _checkpoint_at(config, source)
    await files(remove_stale_pid_file, config.data_dir, config.state_dir)
    control = await files(controldata, config.bin_dir, config.data_dir)
    if control.shut_down and control.min_recovery_end_timeline == theirs.timeline:
        # This server reached the source's timeline before it was stopped, so there is nothing to
        # undo. `tools.rewind` would end its recovery, which appends a record to that timeline.
        return
    await files(_check_no_shared_files, config)
    # pg_rewind removes what it does not know from a tablespace's location, such as a clone's files.
    await files(clone.invalidate, config)
    cleanup = ExitStack()
    try:
        held = await files(rewind_wal.hold_open, config.data_dir, cleanup)
        await files(tls_files.save, config)
        await files(cleanup.enter_context, tls_files.make_writable(config.data_dir))
        outcome = await tools.rewind(
            config.bin_dir,
            config.data_dir,
            await prepare_tools_login(config, source, config.rewind_role, config.tools_passfile),
            config_file=config.conf_file if config.config_dir else None,
            owner=config.owner,
        )
        if isinstance(outcome, tools.Failed):
            raise Refused(outcome.reason)
        if isinstance(outcome, tools.Rewound):
            await files(rewind_wal.put_back, config, held, theirs.timeline, theirs.flush_lsn)
    finally:
        await files(cleanup.close)  # Frees the space of removed segments, which can be slow.


def _check_no_shared_files(config: ServerConfig) -> None:
    """`pg_upgrade --link` leaves the old version's directory in each tablespace's location.
    pg_rewind overwrites its files in full, and through their hard links the tables in use."""
    for folder in config.data_dir.glob("pg_tblspc/*/PG_*_*"):
        with file_errors("could not read", name_file=True):
            if not folder.name.startswith(f"PG_{config.major}_") and _has_hard_links(folder):
                raise Refused(
                    f"pg_rewind could damage the tables whose files are also linked in "
                    f"{folder.resolve()}: remove that directory if an upgrade has left it"
                )


def _has_hard_links(folder: Path) -> bool:
    files = (Path(parent, name) for parent, _, names in os.walk(folder) for name in names)
    return any(file.lstat().st_nlink > 1 for file in files)


async def _checkpoint_at(config: ServerConfig, source: Upstream) -> status_queries.PgStatus:
    """Run a checkpoint on `source`, and return its status. Until then, a new primary's control file
    shows the old timeline, and pg_rewind would report that no rewind is required."""
    async with config.remote_session(source) as conn:
        await promotion_queries.checkpoint(conn, timeout=tools.IDLE_TIMEOUT_S)
        return await status_queries.observe(conn)

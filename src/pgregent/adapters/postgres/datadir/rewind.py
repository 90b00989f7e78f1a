"""Rewinds a former primary with pg_rewind, so that it can follow the new one."""

import asyncio
import itertools
import logging
import os
from contextlib import ExitStack
from dataclasses import replace
from pathlib import Path

from pgregent.adapters.postgres import conf_format, sql
from pgregent.adapters.postgres.conf import tls_files
from pgregent.adapters.postgres.conf.passfile import prepare_tools_login
from pgregent.adapters.postgres.datadir import clone, rewind_wal
from pgregent.adapters.postgres.postmaster import remove_stale_pid_file
from pgregent.adapters.postgres.process import tools
from pgregent.adapters.postgres.process.shutdown import NO_LIMIT
from pgregent.adapters.postgres.queries import promotion as promotion_queries
from pgregent.adapters.postgres.queries import status as status_queries
from pgregent.adapters.postgres.server_config import ServerConfig
from pgregent.adapters.postgres.wal.control_file import controldata
from pgregent.adapters.postgres.wal.records import is_record_end
from pgregent.adapters.postgres.wal.timelines import set_aside_above
from pgregent.core.errors import Refused
from pgregent.ports.postgres import Upstream
from pgregent.utilities.asyncio_tasks import FileRunner
from pgregent.utilities.atomic_files import Owner, file_errors

SOURCE_TIMEOUT = 60.0
"""Seconds for a login or query on the source, which may be very busy. A failure costs a clone."""
WARN_EVERY = 300.0
"""Seconds between warnings while the source's checkpoint has not ended."""
_KEEPALIVES = {"keepalives_idle": "10", "keepalives_interval": "5", "keepalives_count": "10"}
_CHECKPOINT_TIMELINE = "SELECT timeline_id FROM pg_control_checkpoint()"

log = logging.getLogger("pgregent")


async def rewind(config: ServerConfig, files: FileRunner, source: Upstream) -> None:
    """Undo what this server wrote since it diverged from `source`, so that it can follow `source`.
    Raises Refused, Unavailable."""
    theirs = await _checkpoint_at(config, source)
    await files(remove_stale_pid_file, config.data_dir, config.state_dir)
    control = await files(config.control_data)
    if control.shut_down and control.min_recovery_end_timeline == theirs.timeline:
        # This server reached the source's timeline before it was stopped, so there is nothing to
        # undo. `run_pg_rewind` would end its recovery, which appends a record to that timeline.
        return
    await files(_check_no_shared_files, config)
    # pg_rewind removes what it does not know from a tablespace's location, such as a clone's files.
    await files(clone.invalidate, config)
    cleanup = ExitStack()
    try:
        held = await files(rewind_wal.hold_open, config.data_dir, cleanup)
        await files(tls_files.save, config)
        await files(cleanup.enter_context, tls_files.make_writable(config.data_dir))
        login = await prepare_tools_login(config, source, config.rewind_role, config.tools_passfile)
        config_file = config.conf_file if config.config_dir else None
        if await run_pg_rewind(config.bin_dir, config.data_dir, login, config.owner, config_file):
            await files(rewind_wal.put_back, config, held, theirs.timeline, theirs.flush_lsn)
    finally:
        await files(cleanup.close)  # Frees the space of removed segments, which can be slow.


async def run_pg_rewind(
    bin_dir: Path,
    data_dir: Path,
    source: conf_format.Upstream,
    owner: Owner | None,
    config_file: Path | None = None,
) -> bool:
    """Run pg_rewind on the stopped `data_dir`. Return True if it was rewound; it then has the
    source's configuration files. Raises Refused or Unavailable, perhaps half-way: the data
    directory must then be cloned, never started.

    Run CHECKPOINT on the source first, or pg_rewind may wrongly find no rewind required.
    `config_file` locates a postgresql.conf outside `data_dir`, and needs PostgreSQL 15. This also
    fails for a standby that has replayed WAL of the source's timeline, and so needs no rewind.
    """
    argv = [
        str(bin_dir / "pg_rewind"),
        f"--target-pgdata={data_dir.absolute()}",
        f"--source-server={tools.tool_conninfo(source, 'pgregent_rewind')}",
        "--progress",
        *([f"--config-file={config_file}"] if config_file else []),
    ]
    control = await asyncio.to_thread(controldata, bin_dir, data_dir)
    if (data_dir / "standby.signal").exists() and not control.shut_down:
        # Recovery in single-user mode would append to a timeline that is not this server's.
        raise Refused(
            f"cannot rewind a standby that was not shut down cleanly ({control.state})",
            "unclean_shutdown",
        )
    unfinished = control.shut_down and control.min_recovery_end_timeline > control.timeline
    if unfinished:
        await _finish_recovery(bin_dir, data_dir, owner, config_file)
    ended = await tools.run(
        argv, owner=owner, timeout=tools.LONG_TIMEOUT_S, idle=tools.IDLE_TIMEOUT_S
    )
    if ended.code != 0:
        raise Refused(f"pg_rewind failed: {ended.output_tail}{tools.hint(ended)}")
    if "no rewind required" not in ended.output_tail:
        return True
    if unfinished:
        # If this server started, it would look for its next record where the source wrote another.
        raise Refused(
            "pg_rewind did not undo local WAL records on the source's timeline "
            f"{control.min_recovery_end_timeline}",
            "not_rewound",
        )
    if control.state == "shut down in recovery":
        # A walreceiver starts a timeline with a new segment. If it stopped before the replay
        # position, that segment has a hole there, and recovery would prefer it to the complete one.
        set_aside_above(data_dir, control.newest_timeline)
    return False


async def _finish_recovery(
    bin_dir: Path, data_dir: Path, owner: Owner | None, config_file: Path | None
) -> None:
    """End a stopped standby's recovery on its current timeline, in single-user mode.

    Call this only before a rewind, which must undo the records that this appends. pg_rewind before
    16 takes the last checkpoint's timeline as the target's, and then searches for the last common
    checkpoint in the wrong place. Raises Refused, Unavailable.
    """
    conf_format.set_standby_signal(data_dir, False, owner)
    argv = [
        str(bin_dir / "postgres"),
        "--single",
        "-F",
        "-D",
        str(data_dir.absolute()),
        f"--data_directory={data_dir.absolute()}",
        *([f"--config_file={config_file}"] if config_file else []),
        "template1",
    ]
    ended = await tools.run(argv, owner=owner, timeout=tools.LONG_TIMEOUT_S)
    if ended.code != 0:
        raise Refused(f"recovery of {data_dir} in single-user mode failed: {ended.output_tail}")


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
    """Run a checkpoint on `source` unless it has had one on its timeline, and return its status.
    Until then, a new primary's control file shows the old timeline, and pg_rewind would report that
    no rewind is required.

    The checkpoint's progress cannot be seen from here. The wait lasts as long as the connection,
    because a clone would need a checkpoint too.
    """
    role = replace(config.remote_role, options={**_KEEPALIVES, **config.remote_role.options})
    server = sql.Server(source.host, source.port)
    async with sql.session(server, role, timeout=SOURCE_TIMEOUT) as conn:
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

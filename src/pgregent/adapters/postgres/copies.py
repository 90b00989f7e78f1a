"""Makes a member's data directory: a new cluster's, or a copy of another member's.

The new directory is made beside the old one, and replaces it once it is complete. pg_rewind changes
the old one in place.
"""

from collections.abc import Callable
from contextlib import ExitStack
from pathlib import Path
from typing import ParamSpec, Protocol, TypeVar

from pgregent.adapters.postgres import (
    access_files,
    beside,
    from_backup,
    own_files,
    post_bootstrap,
    render,
    rewound_wal,
    roles,
    sql,
    tools,
    volumes,
    wal,
)
from pgregent.adapters.postgres.beside import fresh_dir, make_fresh_dir, tools_upstream
from pgregent.adapters.postgres.layout import ServerConfig
from pgregent.adapters.postgres.postmaster import remove_stale_pid_file
from pgregent.core.errors import Refused
from pgregent.ports.postgres import Original, Upstream

KEPT = "aside.kept"
"""This file in the state directory names the newest old data directory as of the last time when the
one in use had shown that it works."""
P = ParamSpec("P")
T = TypeVar("T")


class Files(Protocol):
    """Does blocking work on files in the one thread that each server has for such work."""

    async def __call__(self, work: Callable[P, T], *args: P.args, **kwargs: P.kwargs) -> T: ...


def check_replaceable(config: ServerConfig) -> None:
    if found := volumes.irreplaceable(config.data_dir):
        raise Refused(found)


async def initdb(config: ServerConfig, files: Files) -> tuple[str, Path | None]:
    """Create the data directory of a new cluster, by initdb or from a backup; returns its system
    identifier, and where the old one is now."""
    check_replaceable(config)
    await files(make_fresh_dir, config)
    if config.restoration is not None:
        await from_backup.fill(config, config.restoration)
    else:
        await _initdb(config)
    await files(access_files.begin, config, fresh_dir(config))
    roles.set_due(fresh_dir(config), config.owner)
    if config.post_bootstrap:
        post_bootstrap.set_due(fresh_dir(config))
    aside = await files(swap, config)
    control = await files(wal.controldata, config.bin_dir, config.data_dir)
    return str(control.system_identifier), aside


async def _initdb(config: ServerConfig) -> None:
    pwfile = config.state_dir / "initdb.pw"
    if config.superuser.password:
        render.write_file(pwfile, config.superuser.password + "\n", config.owner)
    try:
        await tools.initdb(
            config.bin_dir,
            fresh_dir(config),
            superuser=config.superuser.user,
            pwfile=pwfile if config.superuser.password else None,
            options=config.initdb,
            owner=config.owner,
        )
    finally:
        render.remove_file(pwfile)


async def rewind(config: ServerConfig, files: Files, source: Upstream) -> None:
    """Make the data directory one that can follow `source`: undo what it has written since their
    last common point. Raises Refused, Unavailable."""
    there = await _checkpoint_at(config, source)
    await files(remove_stale_pid_file, config.data_dir, config.state_dir)
    control = await files(wal.controldata, config.bin_dir, config.data_dir)
    if control.shut_down and control.min_recovery_end_timeline == there.timeline:
        # This server came onto the source's timeline before it was stopped, so there is nothing to
        # undo. `tools.rewind` would end its recovery, which appends a record to that timeline.
        return
    until = ExitStack()
    try:
        held = await files(rewound_wal.hold, config.data_dir, until)
        await files(own_files.save, config)
        await files(until.enter_context, own_files.writable(config.data_dir))
        outcome = await tools.rewind(
            config.bin_dir,
            config.data_dir,
            tools_upstream(config, source, config.rewinder, config.tools_passfile),
            config_file=config.conf_file if config.config_dir else None,
            owner=config.owner,
        )
        if isinstance(outcome, tools.Failed):
            raise Refused(outcome.reason)
        if isinstance(outcome, tools.Rewound):
            await files(rewound_wal.put_back, config, held, there.timeline, there.flush_lsn)
    finally:
        await files(until.close)  # This frees the space of what was removed, which may take long.


async def copy(
    config: ServerConfig, source: Upstream, of: Original | None
) -> sql.Connection | None:
    """Make a copy beside this member's data directory, whose server may run; see
    `beside.ensure`."""
    check_replaceable(config)
    return await beside.ensure(config, source, of)


async def _checkpoint_at(config: ServerConfig, source: Upstream) -> sql.PgStatus:
    """Make a checkpoint at `source`, and look at it. Until a new primary has made one, its
    control file shows the old timeline, and pg_rewind would say that no rewind is required."""
    conn = await sql.connect(sql.Server(source.host, source.port), config.visitor, timeout=5.0)
    try:
        await sql.checkpoint(conn, timeout=tools.SILENT_S)
        return await sql.observe(conn)
    finally:
        await sql.close(conn)


def swap(config: ServerConfig) -> Path | None:
    """Put the complete new data directory in place; returns where the old one was set aside."""
    data = volumes.home(config)
    aside: Path | None = None
    own_files.save(config)
    access_files.join(config)
    if data.exists() and any(data.iterdir()):
        aside = _next_aside(data)
        data.rename(aside)
    elif data.exists():
        data.rmdir()
    fresh_dir(config).rename(data)
    render.fsync_dir(data.parent)
    beside.forget(config)
    volumes.keep(config)
    return aside


def measure_aside(config: ServerConfig, aside: Path) -> int:
    """The size in bytes of `aside`, the newest old data directory. Also removes clones that never
    worked: of the directories set aside since one last worked, all but the first and the last."""
    asides, first = _set_aside(volumes.home(config)), 1
    try:
        worked = (config.state_dir / KEPT).read_text()
        asides = [directory for directory in asides if directory.name > worked]
    except OSError:
        first = 2  # The first one may be of an earlier incident.
    for unproven in asides[first:-1]:
        volumes.remove_whole(config, unproven)
    return sum(f.lstat().st_size for f in aside.rglob("*") if f.is_file())


def keep_newest_aside(config: ServerConfig) -> None:
    """Remove all data directories that were set aside but the newest. Call this only once the
    directory in use has shown that it works."""
    asides = _set_aside(volumes.home(config))
    render.write_file(config.state_dir / KEPT, asides[-1].name if asides else "")
    for old in asides[:-1]:
        volumes.remove_whole(config, old)


def _next_aside(data: Path) -> Path:
    """Where to set the data directory aside: a name that sorts after all earlier ones, even if the
    clock has been set back since."""
    newest = max((old.name for old in _set_aside(data)), default="")
    name = f"{data.name}.aside-{volumes.now_as_name()}"
    return data.with_name(name if name > newest else f"{newest}+")


def _set_aside(data: Path) -> list[Path]:
    return sorted(data.parent.glob(f"{data.name}.aside-*"))

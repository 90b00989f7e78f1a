"""Clones another member's data directory next to this member's own, whose server may keep running.

The clone is `<data_dir>.new`. `copy.json` in the state directory is written once the clone is
complete. After an interrupted clone that file is missing, or describes an earlier clone.
"""

import asyncio
import contextlib
import logging
import shutil
import time
from collections.abc import AsyncGenerator
from dataclasses import dataclass
from pathlib import Path

from pgregent.common.ports.postgres import Donor, Upstream
from pgregent.common.ports.replica_methods import ReplicaMethod
from pgregent.common.utilities import state_files
from pgregent.common.utilities.atomic_files import fsync_dir, make_dir, remove_file, write_file
from pgregent.common.utilities.threads import start_thread
from pgregent.common.utilities.timeline_history import fork_point
from pgregent.common.utilities.wal_names import segment_number, timeline_of
from pgregent.core.errors import Refused, Unavailable
from pgregent.member.server.conf.passfile import prepare_tools_login
from pgregent.member.server.datadir import matching_programs, replica_method, room
from pgregent.member.server.datadir.replica_backup import NoUsableBackup
from pgregent.member.server.server_config import ServerConfig
from pgregent.member.server.standby import upstream_host
from pgregent.member.server.storage import tablespaces
from pgregent.postgres.connections import sql
from pgregent.postgres.instance import Directories, Instance
from pgregent.postgres.programs import tools
from pgregent.postgres.queries import slots as slot_queries
from pgregent.postgres.queries import status as status_queries
from pgregent.postgres.queries import wal as wal_queries
from pgregent.postgres.wal.layout import written_until
from pgregent.postgres.wal.listing import list_wal

INFO_FILE = "copy.json"
STARTED_FILE = "copy.begun"
"""Marks, in the state directory, that this agent created `new_data_dir` and may remove it."""
BACKUP_LABEL = "backup_label"
WAL_IS_COMPLETE = "write-ahead log end point"
"""pg_basebackup prints this once it knows the clone's end of WAL, before it syncs files."""
RESTORED_CLONE_TTL = 3600.0
"""Seconds for which a clone is reused if there is no server to check it against."""
_BASEBACKUP = ReplicaMethod(name="basebackup")

log = logging.getLogger("pgregent")


@dataclass(frozen=True, slots=True, kw_only=True)
class CloneInfo:
    """A complete clone. `label` is its backup_label, which is unique; its WAL is on `timeline` and
    ends before `end_lsn`."""

    source: str
    system_id: str
    timeline: int
    end_lsn: int
    label: str


def new_data_dir(dirs: Directories) -> Path:
    """Return the path that the new data directory has until it replaces the old one."""
    data = tablespaces.real_data_dir(dirs)
    return data.with_name(data.name + ".new")


def make_new_data_dir(dirs: Directories) -> None:
    """Create `new_data_dir`, empty and owned by PostgreSQL's user, who need not own its parent."""
    begun = dirs.state_dir / STARTED_FILE
    fresh = new_data_dir(dirs)
    ours = begun.exists() or (dirs.state_dir / INFO_FILE).exists()
    remove_info(dirs)
    tablespaces.remove_abandoned(dirs)
    for left in _with_unique_names(fresh):
        shutil.rmtree(left, ignore_errors=True)
    if fresh.exists() and ours:
        shutil.rmtree(fresh)
    elif fresh.exists():
        kept = fresh.with_name(f"{fresh.name}.kept-{tablespaces.timestamp_name()}")
        fresh.rename(kept)
        log.warning(
            "renamed %s to %s: a clone needs that name, and pgregent did not create it", fresh, kept
        )
    write_file(begun, "")
    make_dir(fresh, dirs.owner)


def rename_to_unique(fresh: Path) -> Path:
    """Give the new directory a unique name while a command fills it, so that a command left running
    by a killed agent writes elsewhere."""
    return fresh.rename(f"{fresh}-{tablespaces.timestamp_name()}")


def _with_unique_names(fresh: Path) -> list[Path]:
    return list(fresh.parent.glob(f"{fresh.name}-{'[0-9]' * 8}T{'[0-9]' * 12}"))


@contextlib.asynccontextmanager
async def removed_on_failure(dirs: Directories) -> AsyncGenerator[None]:
    """Remove the clone from all disks if the block fails or is cancelled. Enter this only after
    `make_new_data_dir`. A cancellation does not wait for the removal: an election may be next."""
    try:
        yield
    except asyncio.CancelledError:
        with contextlib.suppress(Refused, OSError):
            _start_removal(dirs)
        raise
    except Exception:
        with contextlib.suppress(Refused, OSError):
            await _start_removal(dirs)
        raise


def _start_removal(dirs: Directories) -> asyncio.Future[None]:
    """Rename the unfinished clones, and delete them in a thread that cannot touch the next one."""
    fresh = new_data_dir(dirs)
    with contextlib.suppress(FileNotFoundError):
        rename_to_unique(fresh)
    places = [*_with_unique_names(fresh), *room.clone_dirs(dirs)]

    def remove() -> None:
        for place in places:
            shutil.rmtree(place, ignore_errors=True)

    removal = start_thread(remove, "remove clone")
    remove_info(dirs)
    return removal


def remove_info(dirs: Directories) -> None:
    """Remove the record of a clone that has become the data directory or is about to be removed."""
    remove_file(dirs.state_dir / INFO_FILE)
    remove_file(dirs.state_dir / STARTED_FILE)


def invalidate(dirs: Directories) -> None:
    """Mark a complete clone as unfinished, so that the next clone replaces it."""
    if completed_clone(dirs) is not None:
        write_file(dirs.state_dir / STARTED_FILE, "")
        remove_file(dirs.state_dir / INFO_FILE)


def completed_clone(dirs: Directories) -> CloneInfo | None:
    """Return the description of the clone in `new_data_dir`; None if there is no complete clone."""
    info = state_files.load(dirs.state_dir / INFO_FILE, CloneInfo)
    try:
        label = (new_data_dir(dirs) / BACKUP_LABEL).read_text()
    except OSError, ValueError:
        return None
    return info if info is not None and info.label == label else None


async def ensure(
    config: ServerConfig, source: Upstream, original: Donor | None = None
) -> sql.Connection | None:
    """Clone `source`, or a standby in its place, unless an existing clone can follow `source`.

    For a new clone, return a connection to `source`. Until it is closed, `source` keeps the WAL
    that the clone needs next, as far as max_slot_wal_keep_size allows. Raises Refused, such as
    `room.NoRoom`, and Unavailable.
    """
    existing = await asyncio.to_thread(completed_clone, config)
    if existing is not None and await _is_reusable(config, existing, source):
        return None
    if not source.host:
        await _create(config, source, asyncio.Event())
        async with removed_on_failure(config):
            matching = await matching_programs.config_for_data(config, new_data_dir(config))
            await asyncio.to_thread(_write_info, matching, source)
        return None  # All WAL comes from an archive.
    source = await upstream_host.choose(config, source)
    if original is not None:
        await _check_donor(config, original.member)
    wal_is_complete = asyncio.Event()
    wal_holder = asyncio.create_task(_hold_wal(config, source, wal_is_complete))
    try:
        member = original.member if original is not None else source
        await _create(config, member, wal_is_complete)
        async with removed_on_failure(config):
            await asyncio.to_thread(_allow_group_access, new_data_dir(config))
            info = await asyncio.to_thread(_write_info, config, member)
        if original is not None:
            fits = info.timeline <= original.newest and await _can_follow(config, info, source)
            if not fits:
                await _start_removal(config)
                raise Refused(f"the clone of {member.name} cannot follow {source.name}")
    except BaseException:
        wal_holder.cancel()
        await asyncio.wait({wal_holder})
        if not wal_holder.cancelled():
            await sql.close(wal_holder.result())
        raise
    wal_is_complete.set()
    return await wal_holder


async def _check_donor(config: ServerConfig, donor: Upstream) -> None:
    """Refuse a standby with a tablespace that is newer than its last restartpoint, where its base
    backup begins. The clone would link to the primary's location, instead of its own directory."""
    async with config.remote_session(donor) as conn:
        if await status_queries.has_new_tablespace(conn):
            raise Refused(f"a tablespace is newer than the last restartpoint of {donor.name}")


async def _create(config: ServerConfig, source: Upstream, wal_is_complete: asyncio.Event) -> None:
    """Fill a fresh `new_data_dir` using the first of create_replica_methods that works. If none
    does, a lack of room is the error that counts. Without a usable backup, pg_basebackup comes last
    even if it is not listed."""
    methods = list(config.cloning.replica_methods or (_BASEBACKUP,))
    may_add_basebackup = bool(source.host) and all(method.command for method in methods)
    no_room: room.NoRoom | None = None
    while True:
        method = methods.pop(0)
        try:
            return await _create_with(method, config, source, wal_is_complete)
        except (Refused, Unavailable) as error:
            if may_add_basebackup and isinstance(error, NoUsableBackup):
                may_add_basebackup = False
                methods.append(_BASEBACKUP)
            if not methods and (no_room is None or isinstance(error, room.NoRoom)):
                raise
            if not methods:
                raise room.NoRoom(f"{no_room}; then {method.name} failed: {error}") from error
            text = "create_replica_methods: %s could not clone %s, trying the next method: %s"
            log.warning(text, method.name, source.name, error)
            no_room = error if isinstance(error, room.NoRoom) else no_room


async def _create_with(
    method: ReplicaMethod, config: ServerConfig, source: Upstream, wal_is_complete: asyncio.Event
) -> None:
    # Not in the server's single file thread: the server may be running and need it.
    await asyncio.to_thread(make_new_data_dir, config)
    async with removed_on_failure(config):
        await room.check(config, source)
        fresh = new_data_dir(config)
        place = rename_to_unique(fresh) if method.command else fresh
        await room.watched(config, _fill(method, config, source, place, wal_is_complete), place)
        place.rename(fresh)


async def _fill(
    method: ReplicaMethod,
    config: ServerConfig,
    source: Upstream,
    place: Path,
    wal_is_complete: asyncio.Event,
) -> None:
    passfile = config.state_dir / "copy.pgpass"
    login = await prepare_tools_login(config, source, config.replication, passfile)
    if method.command:
        await replica_method.create_replica(config, method, place, source, login)
        return
    if not source.host:
        raise Refused(
            "standby_cluster.host is not set, so only a command in create_replica_methods can "
            "clone this member"
        )

    def on_line(line: str) -> None:
        if WAL_IS_COMPLETE in line:
            wal_is_complete.set()

    given = (
        option for option in config.cloning.basebackup if not option.startswith(tablespaces.WALDIR)
    )
    no_slot = ("--no-slot",) if await _lacks_free_slots(config, source) else ()
    await tools.basebackup(
        config.bin_dir,
        place,
        login,
        options=(*given, *no_slot, *await tablespaces.prepare_clone(config, source)),
        owner=config.owner,
        on_line=on_line,
    )


async def _lacks_free_slots(config: ServerConfig, source: Upstream) -> bool:
    """True if pg_basebackup could fail for want of a temporary slot, of which `_hold_wal` may take
    one too. It streams the WAL as it is written, so it seldom depends on that slot."""
    if not any(option.startswith("--slot") for option in config.cloning.basebackup):
        with contextlib.suppress(Refused, Unavailable):
            async with config.remote_session(source) as conn:
                return await slot_queries.free_slots(conn) < 2
    return False


def _allow_group_access(fresh: Path) -> None:
    """Allow group access to the directory if its files have it, which pg_basebackup omits."""
    if (fresh / "PG_VERSION").stat().st_mode & 0o040:
        fresh.chmod(0o750)


def _write_info(instance: Instance, source: Upstream) -> CloneInfo:
    fresh = new_data_dir(instance)
    control = instance.control_data(fresh)
    timeline, end_lsn = _end_of_wal(fresh, control.wal_segment_size)
    label = (fresh / BACKUP_LABEL).read_text()
    info = CloneInfo(
        source=source.name,
        system_id=str(control.system_identifier),
        timeline=timeline,
        end_lsn=end_lsn,
        label=label,
    )
    fsync_dir(fresh.parent)
    state_files.save(instance.state_dir / INFO_FILE, info)
    return info


def _end_of_wal(data_dir: Path, segment_size: int) -> tuple[int, int]:
    """Return the timeline of the newest segment, and the LSN after its last nonzero byte."""
    if not (newest := max(list_wal(data_dir).segments, default="")):
        return 0, 0
    with (data_dir / "pg_wal" / newest).open("rb") as file:
        written = written_until(file, segment_size)
    return timeline_of(newest), segment_number(newest, segment_size) * segment_size + written


async def _is_reusable(config: ServerConfig, info: CloneInfo, source: Upstream) -> bool:
    """True if an earlier clone can be used. A standby cluster accepts a recent one even if `source`
    is unreachable, because the cluster may be about to be promoted. Raises Unavailable."""
    recent = time.time() - (config.state_dir / INFO_FILE).stat().st_mtime < RESTORED_CLONE_TTL
    if not source.host:
        return recent
    try:
        return await _can_follow(config, info, source)
    except Unavailable:
        if config.upstream_cluster is None or not recent:
            raise
        return True


async def _can_follow(config: ServerConfig, info: CloneInfo, source: Upstream) -> bool:
    """True if `source` is in the same cluster, continues from the clone's end of WAL, and still has
    the WAL from there on. `source` may be a standby only in a standby cluster. Raises Unavailable
    if it does not answer."""
    async with upstream_host.session(config, source) as conn:
        status = await status_queries.observe(conn)
        if str(status.system_identifier) != info.system_id:
            return False
        if status.in_recovery and config.upstream_cluster is None:
            return False
        timeline = status.timeline
        # A standby's timeline is only a lower bound.
        if timeline > info.timeline or (timeline < info.timeline and not status.in_recovery):
            fork = fork_point(await wal_queries.history(conn, timeline), info.timeline)
            if fork is None or fork < info.end_lsn:
                return False
        return await wal_queries.has_wal(conn, info.end_lsn)


async def _hold_wal(
    config: ServerConfig, source: Upstream, complete: asyncio.Event
) -> sql.Connection | None:
    """Open a session on `source` whose temporary slot keeps WAL from shortly before `complete` is
    set. The slot ends with the session, so none is left behind if this agent dies. Return None if
    no slot can be created: the clone then depends on the WAL that `source` keeps anyway."""
    try:
        server = sql.Server(source.host, source.port)
        conn = await sql.connect(
            server, config.remote_role, timeout=5.0, superuser=config.is_remote_superuser
        )
    except Unavailable:
        return None
    try:
        since = await wal_queries.keep_wal(conn)
        while not complete.is_set():
            # The clone contains the WAL up to its own end, so the slot only needs to keep later
            # WAL. It follows the end of WAL, at most a second behind.
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(1.0):
                    await complete.wait()
            if not complete.is_set():
                since = await wal_queries.keep_wal(conn, since)
        return conn
    except (Refused, Unavailable) as error:
        log.warning("could not reserve WAL on %s for the clone: %s", source.name, error)
        await sql.close(conn)
        return None
    except asyncio.CancelledError:
        await sql.close(conn)
        raise

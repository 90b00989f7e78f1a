"""Prepares a restored data directory next to the member's own, whose server may keep running.

Functions raise Refused or Unavailable, and the cluster is then unchanged. Cancelling one kills its
programs. Run only one at a time.
"""

import asyncio
import contextlib
import shutil
from collections.abc import AsyncGenerator, Awaitable, Callable, Mapping, Sequence
from dataclasses import dataclass, replace
from pathlib import Path

from pgregent.common.utilities.atomic_files import file_errors, fsync_dir, remove_file, write_file
from pgregent.common.utilities.sizes import format_size
from pgregent.common.utilities.wal_names import format_lsn
from pgregent.core.errors import Refused
from pgregent.member.server.datadir import from_backup, matching_programs, recovery, roles
from pgregent.member.server.datadir.preflight import check_data_dir
from pgregent.member.server.datadir.recovery import Progress, Recovered, Recovery
from pgregent.member.server.server_config import ServerConfig
from pgregent.operations.backups.decisions import coverage, timeline_choice
from pgregent.operations.backups.decisions.route import Backup, Route
from pgregent.operations.backups.decisions.target import format_time
from pgregent.operations.backups.repositories.repository import DamagedBackup, Repository, reading
from pgregent.operations.backups.restore import (
    carried_files,
    foreign_timelines,
    new_tablespaces,
    placement,
    sources,
    workspace,
)
from pgregent.operations.backups.restore.archive import Archive
from pgregent.operations.backups.restore.copy_wal import CopyWal
from pgregent.operations.backups.restore.messages import RestorePlan
from pgregent.operations.backups.restore.plan import config_for
from pgregent.operations.backups.restore.plan import plan as make_plan
from pgregent.operations.backups.restore.wal_search import WalSearch
from pgregent.operations.backups.restore.workspace import Prepared, discard, prepared
from pgregent.postgres.instance import Directories
from pgregent.postgres.pgbackrest.programs import run, scratch_dir
from pgregent.postgres.system.postmaster import postmaster_of
from pgregent.postgres.wal import timelines

OUTPUT_FILE = "restore.log"
"""The file in the state directory with the last output of a failed recovery."""
DYNAMIC_CONFIG_FILES = ("pgregent.dynamic.json", "patroni.dynamic.json")
"""The copies of the dynamic configuration in a data directory, in order of preference."""
_PLANNED = "pgregent.planned"
"""The file in the data directory that lists the segments to fetch."""

Warnings = tuple[str, ...]


async def prepare(
    config: ServerConfig, plan: RestorePlan, above_timeline: int, progress: Progress
) -> Prepared:
    """Restore, recover, and promote to an unused timeline above the cluster's `above_timeline`.
    This replaces an earlier prepared directory."""

    async def attempt(plan: RestorePlan) -> Prepared:
        await asyncio.to_thread(discard, config)
        try:
            with file_errors("could not access", name_file=True):
                restore = _with_method if plan.request.method else _from_repository
                place, done, warnings = await restore(config, plan, above_timeline, progress)
            warnings += recovery.subscription_notes(done)
            return await asyncio.to_thread(_finish, config, place, done, warnings)
        except BaseException:
            with contextlib.suppress(Refused):
                await asyncio.to_thread(discard, config)
            raise

    return await with_intact_backup(config, plan, attempt, progress)


async def with_intact_backup[T](
    config: ServerConfig,
    plan: RestorePlan,
    attempt: Callable[[RestorePlan], Awaitable[T]],
    progress: Progress,
    copy_dir: Path | None = None,
) -> T:
    """Return the result of `attempt`, which is repeated with an older backup if one is damaged."""
    while True:
        try:
            return await attempt(plan)
        except DamagedBackup as error:
            progress(str(error))
            damaged = {**plan.damaged, error.name: str(error)}
        try:
            plan = await make_plan(config, plan.request, copy_dir=copy_dir, damaged=damaged)
        except Refused as error:
            if error.code == "damaged_backup":
                raise
            text = "; ".join((*damaged.values(), f"with an older backup, {error}"))
            raise Refused(text, "damaged_backup") from error


async def prepare_undo(
    config: ServerConfig, set_aside: Path, above_timeline: int, progress: Progress
) -> Prepared:
    """Promote a set-aside data directory, where it is, to an unused timeline above
    `above_timeline`. It is never removed, and after a failure this can be repeated."""
    set_aside = set_aside.absolute()
    earlier = prepared(config)
    if earlier is not None and earlier.path == set_aside and earlier.timeline > above_timeline:
        return earlier
    if not (set_aside / "PG_VERSION").exists():
        raise Refused(f"{set_aside} is not a data directory, so the restore cannot be undone")
    if (pid := postmaster_of(set_aside)) is not None:
        raise Refused(f"a server with pid {pid} runs in {set_aside}: stop it, and try again")
    config = await matching_programs.config_for_data(config, set_aside)
    check_data_dir(set_aside, config.bin_dir, "")
    await asyncio.to_thread(discard, config)
    control = await asyncio.to_thread(config.control_data, set_aside)
    timeline = max(control.timeline, timelines.newest_timeline(set_aside)[0])
    above = await from_backup.last_used_timeline(
        config, set_aside, of_cluster=above_timeline, in_archive=timeline
    )
    wanted = Recovery(
        timeline=timeline, histories={}, above=above, settings={}, keeps_subscriptions=True
    )
    output_file = config.state_dir / OUTPUT_FILE
    done = await recovery.recover(config, set_aside, wanted, progress, output_file)
    return await asyncio.to_thread(_finish, config, set_aside, done, ())


async def _with_method(
    config: ServerConfig, plan: RestorePlan, above: int, progress: Progress
) -> tuple[Path, Recovered, Warnings]:
    method = sources.method(config, plan.request)
    method = replace(method, recovery={**method.recovery, **plan.target})
    wal_dir = placement.new_wal_dir(config)
    place = workspace.create(config, filter(None, [wal_dir]))
    warnings = await _copy(from_backup.run_command(config, method, place), [place], plan, progress)
    config = await matching_programs.config_for_data(config, place)
    check_data_dir(place, config.bin_dir, "")
    settings = from_backup.recovery_settings(method, place)
    if plan.target:
        settings |= {**dict.fromkeys(from_backup.TARGETS, ""), **plan.target}
    if plan.request.timeline:
        settings["recovery_target_timeline"] = str(plan.request.timeline)
    await _arrange(config, place, wal_dir)
    wanted = await from_backup.plan_recovery(config, place, settings, cluster_timeline=above)
    with placement.only_empty_new_tablespaces(place):
        done = await from_backup.recover(config, place, wanted, progress)
    output_file = config.state_dir / OUTPUT_FILE
    errors = await recovery.unusable_databases(config, place, done, progress, output_file)
    return place, done, (*warnings, *judge_databases(plan, errors))


async def _from_repository(
    config: ServerConfig, plan: RestorePlan, above: int, progress: Progress
) -> tuple[Path, Recovered, Warnings]:
    config = await config_for(config, plan)
    async with scratch_dir(config) as scratch:
        source = await Source.open(config, plan, scratch, progress)
        found = await source.repository.tablespaces(source.backup)
        spaces = placement.new_tablespace_dirs(config, found)
        wal_dir = placement.new_wal_dir(config)
        place = workspace.create(config, filter(None, [*spaces.values(), wal_dir]))
        await source.copy(place, spaces)
        await _arrange(config, place, wal_dir)
        with placement.only_empty_new_tablespaces(place):
            return place, *await source.recover(
                config, place, above, config.state_dir / OUTPUT_FILE
            )


@dataclass(frozen=True, slots=True)
class Source:
    """A plan's backup and archive, with the steps that a restore and a local copy share.
    `member` has the programs of the backup's version."""

    member: ServerConfig
    plan: RestorePlan
    repository: Repository
    backup: Backup
    scratch: Path
    progress: Progress

    @staticmethod
    async def open(
        member: ServerConfig, plan: RestorePlan, scratch: Path, progress: Progress
    ) -> Source:
        repository = sources.repository(member, plan.request, scratch)
        backup = next((b for b in await repository.backups() if b.name == plan.backup), None)
        if backup is None:
            raise Refused(f"the backup {plan.backup} has been removed: repeat the restore")
        return Source(member, plan, repository, backup, scratch, progress)

    async def copy(self, place: Path, spaces: Mapping[str, Path]) -> None:
        """Copy the backup to `place`, and its tablespaces to `spaces`. Raises DamagedBackup."""
        with reading(self.backup):
            copy = self.repository.copy(self.backup, self.plan.timeline, place, spaces)
            await _copy(copy, [place, *spaces.values()], self.plan, self.progress)

    async def recover(
        self, config: ServerConfig, place: Path, above: int, output: Path, *, is_copy: bool = False
    ) -> tuple[Recovered, Warnings]:
        """Recover `place` with the settings of `config`, and check the result."""
        plan = self.plan
        backup = self.backup
        progress = self.progress
        # Copying may have taken hours, and the cluster has archived more since.
        archive = await Archive.read(self.repository, backup, self.scratch)
        search = WalSearch(config, archive, self.scratch, progress)
        timeline, route = await asyncio.to_thread(_route, archive, backup, plan)
        if timeline != plan.timeline:
            await foreign_timelines.check(self.member, plan.request, archive, search, timeline)
        await _fetch_partial(config, place, archive, route)
        settings = dict(plan.target)
        if is_copy:
            settings |= new_tablespaces.SETTINGS
            wal = CopyWal(place, self.scratch / "wal", archive, route.segments, search)
            restore_command = wal.serving(config.owner)
            above = archive.newest_timeline  # Nobody else ever sees the WAL of such a copy.
        else:
            restore_command = self._planned_command(config, place, route)
            above = await from_backup.last_used_timeline(
                config,
                place,
                of_cluster=above,
                in_archive=archive.newest_timeline,
                is_own_archive=sources.is_own_archive(config, plan.request),
            )
        async with restore_command as fetch:
            wanted = Recovery(
                timeline=timeline,
                histories=archive.histories,
                above=above,
                settings=settings,
                fetch=fetch,
            )
            done = await recovery.recover(config, place, wanted, progress, output)
        to_the_end = not plan.target and route.segments
        if to_the_end and await search.continues_after(route.segments[-1], done.end_lsn):
            end = format_lsn(done.end_lsn)
            raise Refused(
                f"the archived WAL is damaged at {end}, before its end at {format_lsn(route.end)}: "
                f"replace that segment, or restore up to the damage with an --lsn before {end}"
            )
        errors = await recovery.unusable_databases(config, place, done, progress, output)
        passed_over = (f"{why}; {plan.backup} was used instead" for why in plan.damaged.values())
        return done, (*passed_over, *self.repository.warnings, *judge_databases(plan, errors))

    @contextlib.asynccontextmanager
    async def _planned_command(
        self, dirs: Directories, place: Path, route: Route
    ) -> AsyncGenerator[str]:
        """Yield a restore_command for the route's segments. PostgreSQL would also take a parent
        timeline's file, and replay it beyond the fork."""
        await asyncio.to_thread(_write_planned, dirs, place, route)
        fetch = self.repository.restore_command(self.backup)
        yield f"grep -qxF %f {_PLANNED} || exit $?; {fetch} || exit 2"
        remove_file(place / _PLANNED)


def _write_planned(dirs: Directories, place: Path, route: Route) -> None:
    names = bytearray()
    for segment in route.segments:
        if segment.is_whole:
            names += f"{segment.name}\n".encode()
    write_file(place / _PLANNED, bytes(names), dirs.owner)


def judge_databases(plan: RestorePlan, errors: Mapping[str, str]) -> Warnings:
    """Raise Refused for a database that accepts no connection, unless the operator expects that,
    or an unfinished DROP DATABASE has left it invalid at the end of the archive."""
    texts = {db: f"the database {db!r} accepts no connection: {why}" for db, why in errors.items()}
    for name, text in texts.items():
        is_dropped = not plan.target and "invalid database" in text
        if not is_dropped and name not in plan.request.ignored_databases:
            raise Refused(
                f"after the recovery, {text}; if it was being dropped, choose an earlier target; "
                "to do without it, name it with --ignore-database",
                "unusable_database",
            )
    return tuple(texts.values())


def _route(archive: Archive, backup: Backup, plan: RestorePlan) -> tuple[int, Route]:
    request = plan.request
    timeline = plan.timeline
    if not request.timeline:
        timeline = timeline_choice.after_copying(archive, backup, request.target, timeline)
    route = archive.route(backup, timeline)
    if not plan.target:
        route = coverage.to_the_end(route, request.target, archive.segment_size)
    return timeline, route


async def _fetch_partial(dirs: Directories, place: Path, archive: Archive, route: Route) -> None:
    """Put a partial segment into pg_wal, since recovery cannot fetch it."""
    for segment in (segment for segment in route.segments[-1:] if not segment.is_whole):
        path = place / "pg_wal" / segment.name[:24]
        await archive.fetch(segment, path)
        # Otherwise the promotion would archive this file, as another version of the original.
        write_file(path.parent / "archive_status" / f"{path.name}.done", "", dirs.owner)


async def _copy[T](
    copy: Awaitable[T], places: Sequence[Path], plan: RestorePlan, progress: Progress
) -> T:
    total = f" of {format_size(plan.size)}" if plan.size else ""

    def measure() -> str:
        return f"restoring and verifying: {format_size(placement.size_on_disk(places))}{total}"

    progress(f"restoring {plan.backup or 'a backup'} from {plan.source}")
    return await recovery.reporting(copy, measure, progress)


async def _arrange(config: ServerConfig, place: Path, wal_dir: Path | None) -> None:
    """Give the restored directory this member's link for pg_wal, and its own files."""
    wal = place / "pg_wal"
    if wal.is_symlink():
        raise Refused(
            f"the restored pg_wal is a link to {wal.resolve()}, which may be in use: change the "
            "command so that it restores pg_wal as a directory"
        )
    failure = f"could not set up {wal}"
    await run(config, ["mkdir", "-p", wal / "archive_status"], failure)
    if wal_dir is not None:
        await run(config, ["cp", "-Rp", f"{wal}/.", wal_dir], failure)
        await asyncio.to_thread(shutil.rmtree, wal)
        await run(config, ["ln", "-s", wal_dir, wal], failure)
    await carried_files.carry_over(config, place)


def _finish(dirs: Directories, place: Path, done: Recovered, notes: Sequence[str]) -> Prepared:
    with file_errors("could not access", name_file=True):
        roles.request_creation(place, dirs.owner)
        copies = (place / name for name in DYNAMIC_CONFIG_FILES)
        dynamic = next((path.read_text() for path in copies if path.exists()), None)
        fsync_dir(place.parent)
    last = format_time(done.last_commit) if done.last_commit else None
    system_id = str(done.system_id)
    warnings = tuple(notes)
    result = Prepared(
        path=place,
        system_id=system_id,
        timeline=done.timeline,
        end_lsn=done.end_lsn,
        last_commit=last,
        dynamic_config=dynamic,
        warnings=warnings,
    )
    workspace.save(dirs, result)
    return result

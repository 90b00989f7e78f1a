"""Prepares a restored data directory next to the member's own, whose server may keep running.

Functions raise Refused or Unavailable, and the cluster is then unchanged. Cancelling one kills its
programs. Run only one at a time.
"""

import asyncio
import contextlib
import shutil
from collections.abc import Awaitable, Sequence
from dataclasses import replace
from pathlib import Path

from pgregent.adapters.postgres.atomic_files import file_errors, fsync_dir, remove_file, write_file
from pgregent.adapters.postgres.datadir import from_backup, recovery, roles
from pgregent.adapters.postgres.datadir.recovery import Progress, Recovered, Recovery
from pgregent.adapters.postgres.postmaster import postmaster_of
from pgregent.adapters.postgres.preflight import check_data_dir
from pgregent.adapters.postgres.restore import own_files, placement, sources, workspace
from pgregent.adapters.postgres.restore.plan import RestorePlan
from pgregent.adapters.postgres.restore.repository import Backup, run, scratch_dir
from pgregent.adapters.postgres.restore.request import format_time
from pgregent.adapters.postgres.restore.route import Archive, Route
from pgregent.adapters.postgres.restore.wal_search import WalSearch
from pgregent.adapters.postgres.restore.workspace import Prepared, discard, prepared
from pgregent.adapters.postgres.server_config import ServerConfig
from pgregent.adapters.postgres.wal import takeovers, timelines
from pgregent.adapters.postgres.wal.segments import format_lsn, parse_lsn
from pgregent.core.errors import Refused

TIMELINE_MARGIN = 10
"""How many timelines the running cluster may use for failovers until the cut-over."""
OUTPUT_FILE = "restore.log"
"""The file in the state directory with the last output of a failed recovery."""
DYNAMIC_CONFIG_FILES = ("pgregent.dynamic.json", "patroni.dynamic.json")
"""The copies of the dynamic configuration in a data directory, in order of preference."""
_PLANNED = "pgregent.planned"
"""The file in the data directory that lists the segments to fetch."""


async def prepare(
    config: ServerConfig, plan: RestorePlan, above_timeline: int, progress: Progress
) -> Prepared:
    """Restore, recover, and promote to an unused timeline above `above_timeline` and the margin.
    This replaces an earlier prepared directory."""
    above_timeline += TIMELINE_MARGIN
    await asyncio.to_thread(discard, config)
    try:
        async with scratch_dir(config) as scratch:
            if plan.request.method:
                place, done = await _with_method(config, plan, above_timeline, progress)
            else:
                place, done = await _from_repository(
                    config, plan, above_timeline, progress, scratch
                )
            warnings = [
                f"the subscription {name} was disabled: its publisher will not resend the changes "
                "since the target; copy its tables again, or accept that, then run ALTER "
                "SUBSCRIPTION ... ENABLE"
                for name in done.subscriptions
            ]
            return await asyncio.to_thread(_finish, config, place, done, warnings)
    except BaseException:
        with contextlib.suppress(Refused):
            await asyncio.to_thread(discard, config)
        raise


async def prepare_undo(
    config: ServerConfig, set_aside: Path, above_timeline: int, progress: Progress
) -> Prepared:
    """Promote a set-aside data directory, where it is, to an unused timeline above
    `above_timeline`. It is never removed, and after a failure this can be repeated."""
    set_aside, earlier = set_aside.absolute(), prepared(config)
    if earlier is not None and earlier.path == set_aside and earlier.timeline > above_timeline:
        return earlier
    if not (set_aside / "PG_VERSION").exists():
        raise Refused(f"{set_aside} is not a data directory, so the restore cannot be undone")
    if (pid := postmaster_of(set_aside)) is not None:
        raise Refused(f"a server with pid {pid} runs in {set_aside}: stop it, and try again")
    check_data_dir(set_aside, config.bin_dir, "")
    await asyncio.to_thread(discard, config)
    control = await asyncio.to_thread(config.control_data, set_aside)
    timeline = max(control.timeline, timelines.newest_timeline(set_aside)[0])
    above = max(above_timeline + TIMELINE_MARGIN, timeline)
    above = await from_backup.newest_written(config, set_aside, above)
    wanted, output_file = Recovery(timeline, {}, above, {}), config.state_dir / OUTPUT_FILE
    done = await recovery.recover(config, set_aside, wanted, progress, output_file)
    return await asyncio.to_thread(_finish, config, set_aside, done, ())


def record_cut_over(config: ServerConfig, epoch: float) -> None:
    """Note in the prepared directory's history file when it replaces the cluster's data. Call this
    before the directory is moved; a later call replaces the note."""
    if (found := prepared(config)) is None:
        raise Refused(f"{config.name} has no prepared data directory: repeat the restore")
    takeovers.note_takeover(found.path, found.timeline, epoch, config.owner)


async def _with_method(
    config: ServerConfig, plan: RestorePlan, above: int, progress: Progress
) -> tuple[Path, Recovered]:
    method, wal_dir = sources.method(config, plan.request), placement.new_wal_dir(config)
    place = workspace.create(config, filter(None, [wal_dir]))
    await _copy(from_backup.run_command(config, method, place), [place], plan, progress)
    settings = from_backup.recovery_settings(method, place)
    if plan.target:
        settings |= {**dict.fromkeys(from_backup.TARGETS, ""), **plan.target}
    if plan.request.timeline:
        settings["recovery_target_timeline"] = str(plan.request.timeline)
    await _arrange(config, place, wal_dir)
    wanted = await from_backup.plan_recovery(config, place, settings)
    above = await from_backup.newest_written(config, place, max(above, wanted.above))
    wanted = replace(wanted, above=above, disable_subscriptions=True)
    with placement.only_empty_new_tablespaces(place):
        return place, await from_backup.recover(config, place, wanted, progress)


async def _from_repository(
    config: ServerConfig, plan: RestorePlan, above: int, progress: Progress, scratch: Path
) -> tuple[Path, Recovered]:
    repository = sources.repository(config, plan.request, scratch)
    backup = next((b for b in await repository.backups() if b.label == plan.backup), None)
    if backup is None:
        raise Refused(f"the backup {plan.backup} has been removed: repeat the restore")
    spaces = placement.new_tablespace_dirs(config, await repository.tablespaces(backup))
    wal_dir = placement.new_wal_dir(config)
    place = workspace.create(config, filter(None, [*spaces.values(), wal_dir]))
    copy = repository.copy(backup, plan.timeline, place, spaces)
    await _copy(copy, [place, *spaces.values()], plan, progress)
    await _arrange(config, place, wal_dir)

    # The copy may have taken hours, and the cluster has archived more since.
    archive = await Archive.read(repository, backup, scratch)
    timeline, route = await asyncio.to_thread(_route, archive, backup, plan)
    await _list_segments(config, place, archive, route)
    wanted = Recovery(
        timeline,
        archive.histories,
        await from_backup.newest_written(config, place, max(above, archive.newest_timeline)),
        plan.target,
        # PostgreSQL would also take a parent timeline's file, and replay it beyond the fork.
        f"grep -qxF %f {_PLANNED} || exit $?; {repository.restore_command(backup)} || exit 2",
        disable_subscriptions=True,
    )
    output_file = config.state_dir / OUTPUT_FILE
    with placement.only_empty_new_tablespaces(place):
        done = await recovery.recover(config, place, wanted, progress, output_file)
    remove_file(place / _PLANNED)
    if not plan.target and route.segments:
        search = WalSearch(config, archive, scratch, progress)
        if await search.continues_after(route.segments[-1], done.end_lsn):
            end = format_lsn(done.end_lsn)
            raise Refused(
                f"the archived WAL is damaged at {end}, before its end at {format_lsn(route.end)}: "
                f"replace that segment, or restore up to the damage with an --lsn before {end}"
            )
    return place, done


def _route(archive: Archive, backup: Backup, plan: RestorePlan) -> tuple[int, Route]:
    request, timeline = plan.request, plan.timeline
    if not (request.time or request.lsn or request.name or request.timeline):
        live = takeovers.live_timeline(archive.histories, None, timeline)
        timeline = live if archive.leads_to(backup, live) else timeline
    route = archive.route(backup, timeline)
    if not plan.target and request.lsn:
        # The target was the very end of the archive, which may have grown since.
        end = parse_lsn(request.lsn)
        segments = [s for s in route.segments if s.number * archive.segment_size < end]
        return timeline, Route(segments, end, "")
    if not plan.target:
        route.refuse_gap()
    return timeline, route


async def _list_segments(config: ServerConfig, place: Path, archive: Archive, route: Route) -> None:
    """List the segments that recovery may fetch. A partial one goes into pg_wal at once."""
    whole = "".join(f"{segment.name}\n" for segment in route.segments if segment.is_whole)
    write_file(place / _PLANNED, whole, config.owner)
    for segment in (segment for segment in route.segments if not segment.is_whole):
        path = place / "pg_wal" / segment.name[:24]
        await archive.fetch(segment, path)
        # Otherwise the promotion would archive this file, as another version of the original.
        write_file(path.parent / "archive_status" / f"{path.name}.done", "", config.owner)


async def _copy(
    copy: Awaitable[None], places: Sequence[Path], plan: RestorePlan, progress: Progress
) -> None:
    total = f" of {placement.size_text(plan.size)}" if plan.size else ""

    def measure() -> str:
        return f"restored {placement.size_text(placement.size_on_disk(places))}{total}"

    progress(f"restoring {plan.backup or 'a backup'} from {plan.source}")
    await recovery.reporting(copy, measure, progress)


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
    control = await asyncio.to_thread(config.control_data, place)
    await own_files.carry_over(config, place, control.system_identifier)


def _finish(config: ServerConfig, place: Path, done: Recovered, notes: Sequence[str]) -> Prepared:
    with file_errors("could not access", name_file=True):
        roles.request_creation(place, config.owner)
        copies = (place / name for name in DYNAMIC_CONFIG_FILES)
        dynamic = next((path.read_text() for path in copies if path.exists()), None)
        fsync_dir(place.parent)
    last = format_time(done.last_commit) if done.last_commit else None
    system_id, warnings = str(done.system_id), tuple(notes)
    result = Prepared(place, system_id, done.timeline, done.end_lsn, last, dynamic, warnings)
    workspace.save(config, result)
    return result

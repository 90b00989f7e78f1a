"""Plans a restore: reads the backups and as little WAL as the choices in `decisions/` need."""

from collections.abc import Awaitable, Callable, Mapping, Sequence
from dataclasses import dataclass, replace
from datetime import datetime
from functools import partial, reduce
from pathlib import Path

from pgregent.common.utilities.wal_names import format_lsn
from pgregent.core.errors import Refused
from pgregent.member.server.datadir import from_backup, matching_programs
from pgregent.member.server.datadir.recovery import Progress
from pgregent.member.server.datadir.swap import check_replaceable
from pgregent.member.server.server_config import ServerConfig
from pgregent.member.server.storage.tablespaces import all_links
from pgregent.operations.backups.decisions import backup_choice, coverage, timeline_choice
from pgregent.operations.backups.decisions.route import Backup, Route
from pgregent.operations.backups.decisions.target import (
    EndOfArchive,
    LocatedTarget,
    LsnTarget,
    RecoveryTarget,
    RestorePoint,
    TimeTarget,
    format_time,
    time_of,
)
from pgregent.operations.backups.repositories.repository import DamagedBackup, reading
from pgregent.operations.backups.restore import foreign_timelines, placement, sources
from pgregent.operations.backups.restore.archive import Archive
from pgregent.operations.backups.restore.messages import RestorePlan
from pgregent.operations.backups.restore.request import RestoreRequest
from pgregent.operations.backups.restore.wal_search import WalSearch
from pgregent.postgres.pgbackrest.decisions.segments import Segments
from pgregent.postgres.pgbackrest.decisions.stanzas import Tablespace
from pgregent.postgres.pgbackrest.programs import scratch_dir
from pgregent.postgres.wal.control_file import system_id_of


async def plan(
    config: ServerConfig,
    request: RestoreRequest,
    progress: Progress = lambda _: None,
    *,
    copy_dir: Path | None = None,
    damaged: Mapping[str, str] | None = None,
) -> RestorePlan:
    """Change nothing. Raises Refused if the restore cannot succeed, Unavailable. `copy_dir` is the
    directory of a copy, which replaces nothing."""
    if copy_dir is None:
        check_replaceable(config)
    if request.method:
        return _with_method(config, request)
    async with scratch_dir(config) as scratch:
        repository = sources.repository(config, request, scratch)
        progress("listing the backups and the archive")
        backups = sorted(await repository.backups(), key=lambda b: (b.time, b.end_lsn))
        at = time_of(request.target)
        named = backup_choice.with_label(backups, request.label, repository.warnings)
        own_id = system_id_of(config.data_dir)
        sample = backup_choice.choose_cluster(named, at, own_id, repository.description)
        what = f"the backup {sample.label}"
        matching = await matching_programs.config_for(config, sample.major, what)
        if matching is not config:
            # A repository runs PostgreSQL's programs too.
            repository = sources.repository(matching, request, scratch)
            await repository.backups()
        archive = await Archive.read(repository, sample, scratch)
        repository.warnings += backup_choice.newer_backup_warnings(named, sample, at)
        own = [backup for backup in backups if backup.system_id == sample.system_id]
        search = WalSearch(matching, archive, scratch, progress)
        made = await _Planner(config, request, archive, own, search, copy_dir, damaged or {}).plan()
        return made if matching is config else replace(made, other_major=sample.major)


async def config_for(config: ServerConfig, made: RestorePlan) -> ServerConfig:
    """Return the member's settings with the programs for the planned backup. Raises Refused."""
    what = f"the backup {made.backup}"
    return await matching_programs.config_for(config, made.other_major or None, what)


def _with_method(config: ServerConfig, request: RestoreRequest) -> RestorePlan:
    method = sources.method(config, request)
    target = request.target.parameters()
    warnings = [
        "the method's command chooses the backup, so the target and disk space are unchecked"
    ]
    if not target and (method.keep_existing or set(method.recovery) & set(from_backup.TARGETS)):
        warnings.append("if the method sets a recovery target, the restore ends there")
    source = f"the bootstrap method {request.method}"
    return RestorePlan(request=request, source=source, target=target, warnings=tuple(warnings))


@dataclass(frozen=True, slots=True)
class _Planner:
    """`backups` are those of the archive's cluster, oldest first."""

    config: ServerConfig
    request: RestoreRequest
    archive: Archive
    backups: Sequence[Backup]
    search: WalSearch
    copy_dir: Path | None
    damaged: Mapping[str, str]

    async def plan(self) -> RestorePlan:
        request = self.request
        archive = self.archive
        timeline, target = await self._locate(request.target)
        warnings = list(self.damaged.values())
        if not request.timeline:
            warnings += await foreign_timelines.check(
                self.config, request, archive, self.search, timeline
            )
        backup = await self._choose_backup(timeline, target)
        try:
            with reading(backup):
                spaces = await archive.repository.tablespaces(backup)
        except DamagedBackup as error:
            return await replace(self, damaged={**self.damaged, error.name: str(error)}).plan()
        route = archive.route(backup, timeline)
        coverage.require_backup_end(route, backup)
        last = None
        stop = None
        if isinstance(target, LsnTarget):
            coverage.require_lsn(route, target)
            lsn = target.lsn
            # At the very end of the route, PostgreSQL would see no target.
            if await self.search.has_record_from(route.segments, lsn):
                stop = target
        else:
            lsn = None
            last = await self.search.last_commit(route.segments, route.end)
            if isinstance(target, EndOfArchive):
                warnings += coverage.check_end(route, timeline)
            elif last is None or last <= target.time:
                warnings += coverage.check_time_after_end(
                    route,
                    timeline,
                    last,
                    is_abandoned=self._live(target.time) != self._live(None),
                    is_requested=bool(request.timeline),
                )
            else:
                lsn = await self._lsn_at(backup, route, target.time)
                stop = LsnTarget(lsn)
        if backup.has_damaged_pages:
            warnings.append(f"the backup {backup.name} has damaged pages")
        if route.gap and stop:
            warnings.append(f"after the target, the archive lacks {route.gap}")
        if timeline != (live := self._live(None)):
            warnings.append(f"the target is on timeline {timeline}; the archive's newest is {live}")
        warnings += await self._check_places(backup, spaces, route, lsn)
        return RestorePlan(
            request=request,
            source=archive.repository.description,
            backup=backup.name,
            backup_time=format_time(backup.time),
            size=backup.size,
            system_id=str(backup.system_id),
            timeline=timeline,
            newest_timeline=archive.newest_timeline,
            target=stop.parameters() if stop else {},
            last_archived_commit=format_time(last) if last else "",
            warnings=(*archive.repository.warnings, *warnings),
            damaged=self.damaged,
        )

    async def _check_places(
        self, backup: Backup, spaces: Sequence[Tablespace], route: Route, lsn: int | None
    ) -> list[str]:
        if self.copy_dir is not None:
            placement.check_space(self.config, backup, spaces, len(route.segments), self.copy_dir)
            return []
        await self._check_new_tablespaces(backup, spaces, route, lsn)
        placement.check_space(self.config, backup, spaces, len(route.segments))
        return [
            f"the tablespace {space.oid} is restored in {placement.location(self.config, space)}"
            for space in spaces
        ]

    def _live(self, at: datetime | None) -> int:
        return timeline_choice.live_at(self.archive, self.backups, at)

    async def _locate(self, target: RecoveryTarget) -> tuple[int, LocatedTarget]:
        """Return the timeline to recover along, and the target's place on it."""
        timeline = self.request.timeline or self._live(time_of(target))
        match target:
            case EndOfArchive() | TimeTarget() | LsnTarget():
                return timeline, target
            case RestorePoint(name):
                # By its name, recovery would stop at the first such point after the backup.
                find = partial(self.search.restore_point, name=name)
                if found := await self._find_record(timeline, find):
                    return found
                raise Refused(
                    f"the archive has no restore point {name!r} after the oldest backup: check the "
                    f"name; {coverage.ARCHIVE_NEWEST}"
                )

    async def _find_record(
        self, first: int, find: Callable[[Segments], Awaitable[int | None]]
    ) -> tuple[int, LsnTarget] | None:
        """Return the timeline on which `find` finds a record, and a target that includes it.
        The search begins on the timeline `first`, and stays there with --timeline."""
        archive = self.archive
        order = timeline_choice.search_order(archive, self.backups, first)
        oldest = min(backup.start_lsn for backup in self.backups) // archive.segment_size
        searched: list[Segments] = []
        for timeline in [first] if self.request.timeline else order:
            new = reduce(Segments.without, searched, archive.segments(timeline, oldest))
            if (lsn := await find(new)) is not None:
                return timeline, LsnTarget(lsn, inclusive=True)
            searched.append(new)
        return None

    async def _choose_backup(self, timeline: int, target: LocatedTarget) -> Backup:
        """Return the newest backup in the history of `timeline` that ended before the target."""
        named = backup_choice.with_label(self.backups, self.request.label, ())
        usable = backup_choice.in_history(named, self.archive, timeline)
        at = time_of(target)
        candidates = backup_choice.candidates(usable, target, self.damaged)
        for backup in backup_choice.clean_first(candidates, self.archive, timeline):
            if at is None or await self._ended_before(backup, timeline, at):
                return backup
        raise backup_choice.no_candidate(usable, self.damaged, self.request.label)

    async def _ended_before(self, backup: Backup, timeline: int, at: datetime) -> bool:
        first = backup_choice.first_segment_to_search(backup, at)
        segments = self.archive.segments(timeline, first)
        last = await self.search.last_commit(segments, backup.end_lsn)
        return backup_choice.has_no_later_commit(last, at)

    async def _lsn_at(self, backup: Backup, route: Route, at: datetime) -> int:
        """Return an LSN just after the last commit up to `at`. With a time, PostgreSQL would replay
        everything up to the next commit, and DROP DATABASE removes its files before it commits."""
        later = route.segments.between(backup.end_lsn // backup.segment_size)
        return max(await self.search.commit_before(later, at) + 1, backup.end_lsn)

    async def _check_new_tablespaces(
        self, backup: Backup, spaces: Sequence[Tablespace], route: Route, lsn: int | None
    ) -> None:
        """Refuse if a replayed CREATE TABLESPACE would overwrite this member's present data, since
        it writes to its original location."""
        present = {link.name for link in all_links(self.config)} - {"pg_wal"}
        if present <= {space.oid for space in spaces}:
            return
        for created, location in await self.search.new_tablespaces(route.segments):
            if created < backup.start_lsn or (lsn is not None and created >= lsn):
                continue
            if any(Path(location).glob(f"PG_{backup.major}_*")):
                raise Refused(
                    f"a tablespace was created in {location} after the backup {backup.label}, and "
                    f"recovery would overwrite the files that {self.config.name} has there: "
                    "use --copy, a member without data, or a target before "
                    f"--lsn {format_lsn(created)}",
                    "tablespace_in_use",
                )

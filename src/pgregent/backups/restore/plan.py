"""Chooses the backup and the timeline for a target, and checks that the archive reaches it."""

import asyncio
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from datetime import datetime, timedelta
from pathlib import Path

from pgregent.adapters.postgres.datadir import from_backup
from pgregent.adapters.postgres.datadir.recovery import Progress
from pgregent.adapters.postgres.datadir.swap import check_replaceable
from pgregent.adapters.postgres.process.installation import postgres_version
from pgregent.adapters.postgres.server_config import ServerConfig
from pgregent.backups.decisions.route import Archive, Route
from pgregent.backups.repositories.repository import (
    Backup,
    DamagedBackup,
    Tablespace,
    reading,
    scratch_dir,
)
from pgregent.backups.restore import foreign_timelines, own_files, placement, sources, workspace
from pgregent.backups.restore.messages import RestorePlan
from pgregent.backups.restore.request import RestoreRequest, format_time, parse_time
from pgregent.backups.restore.wal_search import WalSearch
from pgregent.core.errors import Refused
from pgregent.utilities.timeline_history import is_stub, live_timeline
from pgregent.utilities.wal_names import format_lsn, parse_lsn

_ARCHIVE_NEWEST = "if the primary runs, `SELECT pg_switch_wal()` archives its newest WAL"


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
        at = parse_time(request.time) if request.time else None
        named = [backup for backup in backups if _is_allowed(request, backup)]
        if backups and not named:
            labels = ", ".join(backup.label for backup in backups[-10:])
            why = "; ".join((*repository.warnings, f"the newest are {labels}"))
            raise Refused(f"--set: there is no usable backup {request.label}; {why}", "no_backup")
        sample = await _newest(config, named, at, repository.description)
        archive = await Archive.read(repository, sample, scratch)
        newer = [b for b in named if b.time > sample.time and (at is None or b.time <= at)]
        repository.warnings += [
            f"the newer backup {backup.label} is of another cluster or version; --set chooses it"
            for backup in newer[-1:]
        ]
        own = [backup for backup in backups if backup.system_id == sample.system_id]
        search = WalSearch(config, archive, scratch, progress)
        return await _Planner(config, request, archive, own, search, copy_dir, damaged or {}).plan()


def _is_allowed(request: RestoreRequest, backup: Backup) -> bool:
    path = Path(backup.label)
    return not request.label or Path(request.label.strip()) in (path, Path(path.name))


def _with_method(config: ServerConfig, request: RestoreRequest) -> RestorePlan:
    method = sources.method(config, request)
    target = _target(request)
    warnings = [
        "the method's command chooses the backup, so the target and disk space are unchecked"
    ]
    if not target and (method.keep_existing or set(method.recovery) & set(from_backup.TARGETS)):
        warnings.append("if the method sets a recovery target, the restore ends there")
    source = f"the bootstrap method {request.method}"
    return RestorePlan(request=request, source=source, target=target, warnings=tuple(warnings))


def _target(request: RestoreRequest) -> dict[str, str]:
    if request.time:
        time = format_time(parse_time(request.time))
        return {"recovery_target_time": time, "recovery_target_inclusive": "on"}
    if request.lsn:
        return _lsn_target(parse_lsn(request.lsn), inclusive=False)
    return {"recovery_target_name": request.name} if request.name else {}


def _lsn_target(lsn: int, *, inclusive: bool) -> dict[str, str]:
    included = "on" if inclusive else "off"
    return {"recovery_target_lsn": format_lsn(lsn), "recovery_target_inclusive": included}


async def _newest(
    config: ServerConfig, backups: Sequence[Backup], at: datetime | None, source: str
) -> Backup:
    """Return the newest backup from before `at`, if possible of the member's own cluster. It tells
    which cluster is meant: a source also has the backups from before an upgrade or its rollback."""
    if not backups:
        raise Refused(f"{source} has no backup that can be used: take one")
    earlier = [backup for backup in backups if at is None or backup.time <= at]
    if not earlier:
        raise _before_backups(backups[0])
    own = own_files.system_id_of(config.data_dir)
    earlier = [backup for backup in earlier if backup.system_id == own] or earlier
    major = (await asyncio.to_thread(postgres_version, config.bin_dir, config.owner)).major
    if earlier[-1].major != major:
        raise Refused(
            f"the backup {earlier[-1].label} is of PostgreSQL {earlier[-1].major}, but "
            f"{config.name} runs {major}: restore it in a cluster of that version, or name "
            "another backup with --set",
            "wrong_major_version",
        )
    return earlier[-1]


def _before_backups(first: Backup) -> Refused:
    return Refused(
        f"the target is before the end of the backup {first.label}, which ended at "
        f"{format_lsn(first.end_lsn)}, about {format_time(first.time)}: choose a later target"
    )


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
        at = parse_time(request.time) if request.time else None
        timeline = request.timeline or self._live(at)
        target = _target(request)
        lsn = parse_lsn(request.lsn) if request.lsn else None
        if request.name:
            timeline, lsn = await self._find_restore_point(timeline)
            # By its name, recovery would stop at the first such point after the backup.
            target = _lsn_target(lsn, inclusive=True)
        last = None
        warnings = list(self.damaged.values())
        if not request.timeline:
            warnings += await foreign_timelines.check(self.config, archive, self.search, timeline)
        backup = await self._choose_backup(timeline, at, lsn)
        try:
            with reading(backup):
                spaces = await archive.repository.tablespaces(backup)
        except DamagedBackup as error:
            return await replace(self, damaged={**self.damaged, error.label: str(error)}).plan()
        route = await asyncio.to_thread(archive.route, backup, timeline)
        if route.end < backup.end_lsn:
            route.refuse_gap()
            raise Refused(f"the archive lacks WAL that {backup.label} needs; {_ARCHIVE_NEWEST}")
        if lsn is not None:
            target = target if await self._reaches_lsn(route, lsn) else {}
        else:
            last = await self.search.last_commit(route.segments, route.end)
            if at is None or last is None or last <= at:
                target = {}
                warnings = warnings + self._check_end(route, timeline, at, last)
            else:
                # With a time, PostgreSQL would replay everything up to the next commit, and DROP
                # DATABASE removes its files before it commits.
                first = backup.end_lsn // backup.segment_size
                later = [segment for segment in route.segments if segment.number >= first]
                lsn = max(await self.search.commit_before(later, at) + 1, backup.end_lsn)
                target = _lsn_target(lsn, inclusive=False)
        if route.gap and target:
            warnings.append(f"after the target, the archive lacks {route.gap}")
        if timeline != (live := self._live(None)):
            warnings.append(f"the target is on timeline {timeline}; the archive's newest is {live}")
        warnings += await self._check_places(backup, spaces, route, lsn)
        return RestorePlan(
            request=request,
            source=archive.repository.description,
            backup=backup.label,
            backup_time=format_time(backup.time),
            size=backup.size,
            system_id=str(backup.system_id),
            timeline=timeline,
            newest_timeline=archive.newest_timeline,
            target=target,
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
        first = max(b.timeline for b in self.backups if at is None or b.time <= at)
        return live_timeline(self.archive.histories, at, first)

    async def _find_restore_point(self, live: int) -> tuple[int, int]:
        """Return the timeline and LSN of the newest such point. Abandoned timelines come last."""
        archive = self.archive
        name = self.request.name
        real = [n for n, history in archive.histories.items() if not is_stub(history)]
        known = sorted({*real, *(backup.timeline for backup in self.backups)}, reverse=True)
        oldest = min(backup.start_lsn for backup in self.backups) // archive.segment_size
        searched: set[object] = set()
        for timeline in [live] if self.request.timeline else dict.fromkeys((live, *known)):
            segments = await asyncio.to_thread(archive.segments, timeline)
            new = [s for s in segments if s.number >= oldest and s not in searched]
            if (lsn := await self.search.restore_point(new, name)) is not None:
                return timeline, lsn
            searched.update(new)
        raise Refused(
            f"the archive has no restore point {name!r} after the oldest backup: check the name; "
            f"{_ARCHIVE_NEWEST}"
        )

    async def _choose_backup(self, timeline: int, at: datetime | None, lsn: int | None) -> Backup:
        """Return the newest backup in the history of `timeline` that ended before the target."""
        named = [backup for backup in self.backups if _is_allowed(self.request, backup)]
        usable = [backup for backup in named if self.archive.leads_to(backup, timeline)]
        if not usable:
            raise Refused(
                f"no backup is in the history of timeline {timeline}: choose another with "
                f"--timeline; the backup {named[-1].label} is on timeline {named[-1].timeline}"
            )
        for backup in sorted(usable, key=lambda backup: backup.end_lsn, reverse=True):
            if backup.label in self.damaged:
                continue
            if at is None and (lsn is None or backup.end_lsn <= lsn):
                return backup
            if at is not None and await self._ended_before(backup, timeline, at):
                return backup
        if self.damaged:
            why = "omit --set" if self.request.label else "no other backup leads to the target"
            raise Refused("; ".join((*self.damaged.values(), why)), "damaged_backup")
        raise _before_backups(usable[0])

    async def _ended_before(self, backup: Backup, timeline: int, at: datetime) -> bool:
        """True if the backup has no commit from after `at`. Its own time is too imprecise."""
        if backup.time > at:
            return False
        segments = await asyncio.to_thread(self.archive.segments, timeline)
        if backup.time + timedelta(seconds=1) <= at:
            segments = [s for s in segments if s.number >= backup.start_lsn // backup.segment_size]
        last = await self.search.last_commit(segments, backup.end_lsn)
        return last is None or last <= at

    async def _reaches_lsn(self, route: Route, lsn: int) -> bool:
        """False if `lsn` is the very end of the route, where PostgreSQL would see no target."""
        if lsn > route.end or (self.request.name and lsn == route.end):
            route.refuse_gap()
            raise Refused(
                f"the target is after the end of the archive, {format_lsn(route.end)}: choose an "
                f"earlier one; {_ARCHIVE_NEWEST}"
            )
        return await self.search.has_record_from(route.segments, lsn)

    def _check_end(
        self, route: Route, timeline: int, at: datetime | None, last: datetime | None
    ) -> list[str]:
        """Raise Refused unless the target means the end of the route. Return warnings."""
        route.refuse_gap()
        ends = f"its last commit is from {format_time(last)}" if last else "it has no later commit"
        if at is not None and self._live(at) == self._live(None):
            along = f" and --timeline {timeline}" if self.request.timeline else ""
            raise Refused(
                f"the target is after the end of the archive: {ends}; choose an earlier time, or "
                f"restore everything with no target{along}; {_ARCHIVE_NEWEST}"
            )
        if at is not None:
            return [f"timeline {timeline} ends before the target: {ends}"]
        if route.segments and int(route.segments[-1].name[:8], 16) < timeline:
            return [f"the archive has no WAL of timeline {timeline}, so its commits are missing"]
        return []

    async def _check_new_tablespaces(
        self, backup: Backup, spaces: Sequence[Tablespace], route: Route, lsn: int | None
    ) -> None:
        """A replayed CREATE TABLESPACE writes to its original location, where this member may have
        the present data."""
        present = {link.name for link in workspace.links(self.config)} - {"pg_wal"}
        if present <= {space.oid for space in spaces}:
            return
        for created, location in await self.search.new_tablespaces(route.segments, {}):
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

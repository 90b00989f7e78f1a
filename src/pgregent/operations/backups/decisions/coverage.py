"""Checks that the archived WAL reaches a restore's target. Functions raise Refused otherwise."""

from datetime import datetime

from pgregent.common.utilities.wal_names import format_lsn, timeline_of
from pgregent.core.errors import Refused
from pgregent.operations.backups.decisions.route import Backup, Route
from pgregent.operations.backups.decisions.target import LsnTarget, RecoveryTarget, format_time

ARCHIVE_NEWEST = "if the primary runs, `SELECT pg_switch_wal()` archives its newest WAL"


def require_backup_end(route: Route, backup: Backup) -> None:
    if route.end < backup.end_lsn:
        route.refuse_gap()
        raise Refused(f"the archive lacks WAL that {backup.label} needs; {ARCHIVE_NEWEST}")


def require_lsn(route: Route, target: LsnTarget) -> None:
    if target.lsn > route.end or (target.inclusive and target.lsn == route.end):
        route.refuse_gap()
        raise Refused(
            f"the target is after the end of the archive, {format_lsn(route.end)}: choose an "
            f"earlier one; {ARCHIVE_NEWEST}"
        )


def check_end(route: Route, timeline: int) -> list[str]:
    """Check a restore without a target, and return warnings."""
    route.refuse_gap()
    if route.segments and timeline_of(route.segments[-1].name) < timeline:
        return [f"the archive has no WAL of timeline {timeline}, so its commits are missing"]
    return []


def check_time_after_end(
    route: Route, timeline: int, last: datetime | None, *, is_abandoned: bool, is_requested: bool
) -> list[str]:
    """Check a time that no commit of the route follows, and return warnings. Commits may still be
    missing, unless a restore has abandoned the timeline. `is_requested` stands for --timeline."""
    route.refuse_gap()
    ends = f"its last commit is from {format_time(last)}" if last else "it has no later commit"
    if not is_abandoned:
        along = f" and --timeline {timeline}" if is_requested else ""
        raise Refused(
            f"the target is after the end of the archive: {ends}; choose an earlier time, or "
            f"restore everything with no target{along}; {ARCHIVE_NEWEST}"
        )
    return [f"timeline {timeline} ends before the target: {ends}"]


def to_the_end(route: Route, target: RecoveryTarget, segment_size: int) -> Route:
    """Return what to replay if the plan gives PostgreSQL no target. `target` is the operator's."""
    if isinstance(target, LsnTarget):
        # The target was the very end of the archive, which may have grown since.
        segments = route.segments.between(stop=-(-target.lsn // segment_size))
        return Route(segments, target.lsn, "")
    route.refuse_gap()
    return route

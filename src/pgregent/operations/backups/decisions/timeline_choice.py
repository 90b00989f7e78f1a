"""Chooses the timeline along which a restore recovers.

That is usually the one that was live at the target. But if another server, such as a promoted copy,
has also written to the archive, the operator has to choose.
"""

from collections.abc import Sequence
from dataclasses import dataclass
from datetime import datetime, timedelta

from pgregent.common.utilities.timeline_history import (
    fork_point,
    is_stub,
    live_timeline,
    parse_history,
    takeover_time,
)
from pgregent.core.errors import Refused
from pgregent.operations.backups.decisions.route import ArchiveListing, Backup
from pgregent.operations.backups.decisions.target import EndOfArchive, RecoveryTarget, format_time
from pgregent.postgres.pgbackrest.decisions.lineage import Lineage

_HANDOVER = timedelta(seconds=2)
"""For how long a replaced primary may seem to commit: it has to stop, and has another clock."""


def live_at(archive: ArchiveListing, backups: Sequence[Backup], at: datetime | None) -> int:
    """Return the timeline that was live at `at`; None means now. A backup must precede `at`."""
    first = max(backup.timeline for backup in backups if at is None or backup.time <= at)
    return live_timeline(archive.histories, at, first)


def search_order(archive: ArchiveListing, backups: Sequence[Backup], live: int) -> list[int]:
    """Return the timelines in which to search for a target. Abandoned timelines come last."""
    real = [number for number, history in archive.histories.items() if not is_stub(history)]
    others = {*real, *(backup.timeline for backup in backups)} - {live}
    return [live, *sorted(others, reverse=True)]


def after_copying(
    archive: ArchiveListing, backup: Backup, target: RecoveryTarget, planned: int
) -> int:
    """Return the timeline to follow once the backup is copied. A failover in the meantime has moved
    the end of the archive to a new timeline."""
    if target != EndOfArchive():
        return planned
    live = live_timeline(archive.histories, None, planned)
    return live if archive.leads_to(backup, live) else planned


def is_members_own(timeline: int, *, member: str, own: int, history: bytes) -> bool:
    """True if `timeline` is in the history of a member on the timeline `own`. Raises Refused
    if it is a later one, which another server must have begun."""
    if timeline == own or fork_point(history, timeline) is not None:
        return True
    if timeline > own:
        raise _refusal(f"{member} has never been on timeline {timeline}", own, timeline)
    return False


def require_own_history(
    archive: ArchiveListing, timeline: int, *, own: int, history: bytes
) -> None:
    """Raise Refused if the archive's history file of `timeline`, on which a member on the timeline
    `own` has been, is another server's. Recovery would bring back that server's data."""
    lineage = Lineage(timeline=own, history=history, size=archive.segment_size)
    if timeline in archive.histories and not lineage.agrees(timeline, archive.histories[timeline]):
        raise Refused(
            f"the archive's history file of timeline {timeline} is another server's: see "
            "docs/troubleshooting.md#a-history-file-was-overwritten",
            "foreign_timeline",
        )


@dataclass(frozen=True, slots=True, kw_only=True)
class Rival:
    """A lower timeline that no ordinary failover has ended, so it may be the cluster's real one."""

    timeline: int
    end_lsn: int
    successor: int
    """The next higher timeline in the chosen history, which begins at `fork_lsn`."""
    fork_lsn: int
    replaced_at: datetime | None
    """When the successor took over, if a restore has noted that."""


def rivals(archive: ArchiveListing, timeline: int) -> list[Rival]:
    """Return the rivals of `timeline`, highest first."""
    history = archive.histories.get(timeline, b"")
    forks = {entry.timeline: entry.switch_lsn for entry in parse_history(history)}
    size = archive.segment_size
    found: list[Rival] = []
    lower = (number for number in archive.names.timelines if number < timeline)
    for other in sorted(lower, reverse=True):
        end = archive.names.ranges(other, size)[-1].stop * size
        successor = min(number for number in (*forks, timeline) if number > other)
        replaced_at = takeover_time(history, successor)
        if replaced_at is None and end <= forks.get(other, 0):
            continue  # An ordinary failover.
        fork = max((lsn for number, lsn in forks.items() if number < successor), default=0)
        found.append(
            Rival(
                timeline=other,
                end_lsn=end,
                successor=successor,
                fork_lsn=fork,
                replaced_at=replaced_at,
            )
        )
    return found


def judge_rival(
    rival: Rival, timeline: int, *, last_commit: datetime | None, replaced_at: datetime | None
) -> str:
    """Raise Refused if the rival went on committing after its successor began. Otherwise return a
    warning, because the archive does not tell a copy from a restore of the cluster itself."""
    other = rival.timeline
    successor = rival.successor
    if last_commit and replaced_at and last_commit > replaced_at + _HANDOVER:
        until = format_time(last_commit)
        why = f"timeline {other} has commits until {until}, after {successor} began"
        raise _refusal(why, other, timeline)
    return (
        f"timeline {successor} has replaced timeline {other}: if it is that of a copy, and not "
        f"of the cluster itself, add --timeline {other}"
    )


def _refusal(why: str, other: int, timeline: int) -> Refused:
    return Refused(
        f"two servers seem to have written to this archive, such as the cluster and a copy: {why}; "
        f"choose the cluster's own with --timeline {other} or --timeline {timeline}",
        "foreign_timeline",
    )

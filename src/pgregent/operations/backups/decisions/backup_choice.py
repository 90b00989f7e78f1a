"""Chooses the backup from which a restore starts.

Functions take backups oldest first, and raise Refused if none can be used. `at` is the target's
time, if the target is one.
"""

from collections.abc import Mapping, Sequence
from datetime import datetime, timedelta

from pgregent.common.utilities.wal_names import format_lsn
from pgregent.core.errors import Refused
from pgregent.operations.backups.decisions.route import ArchiveListing, Backup
from pgregent.operations.backups.decisions.target import (
    EndOfArchive,
    LocatedTarget,
    LsnTarget,
    TimeTarget,
    format_time,
)


def with_label(backups: Sequence[Backup], label: str, warnings: Sequence[str]) -> list[Backup]:
    """Return the backups that --set allows. The repository's `warnings` may explain a refusal."""
    named = [backup for backup in backups if not label or _has_label(backup, label.strip())]
    if backups and not named:
        labels = ", ".join(backup.label for backup in backups[-10:])
        why = "; ".join((*warnings, f"the newest are {labels}"))
        raise Refused(f"--set: there is no usable backup {label}; {why}", "no_backup")
    return named


def _has_label(backup: Backup, label: str) -> bool:
    """Whether `label` names the backup. A directory can be given by its path or by its name."""
    path = _path_parts(backup.label)
    return _path_parts(label) in (path, path[-1:])


def _path_parts(path: str) -> list[str]:
    root = ["/"] if path.startswith("/") else []
    return root + [part for part in path.split("/") if part not in ("", ".")]


def choose_cluster(
    backups: Sequence[Backup], at: datetime | None, own_id: int | None, source: str
) -> Backup:
    """Return the newest backup from before `at`, if possible of the member's own cluster. It tells
    which cluster is meant: a source also has the backups from before an upgrade or its rollback."""
    if not backups:
        raise Refused(f"{source} has no backup that can be used: take one")
    earlier = [backup for backup in backups if at is None or backup.time <= at]
    if not earlier:
        raise _before_backups(backups[0])
    own = [backup for backup in earlier if backup.system_id == own_id]
    return (own or earlier)[-1]


def newer_backup_warnings(
    backups: Sequence[Backup], chosen: Backup, at: datetime | None
) -> list[str]:
    """Point out the newest backup that `choose_cluster` has passed over."""
    newer = [b for b in backups if b.time > chosen.time and (at is None or b.time <= at)]
    return [
        f"the newer backup {backup.label} is of another cluster or version; --set chooses it"
        for backup in newer[-1:]
    ]


def in_history(backups: Sequence[Backup], archive: ArchiveListing, timeline: int) -> list[Backup]:
    """Return the backups from which recovery can follow `timeline`."""
    usable = [backup for backup in backups if archive.leads_to(backup, timeline)]
    if not usable:
        raise Refused(
            f"no backup is in the history of timeline {timeline}: choose another with "
            f"--timeline; the backup {backups[-1].label} is on timeline {backups[-1].timeline}"
        )
    return usable


def candidates(
    backups: Sequence[Backup], target: LocatedTarget, damaged: Mapping[str, str]
) -> list[Backup]:
    """Return the intact backups that ended before the target, best first. A backup's own time is
    imprecise, so for a time the caller takes the first that also passes `has_no_later_commit`."""
    intact = [backup for backup in backups if backup.name not in damaged]
    intact.sort(key=lambda backup: backup.end_lsn, reverse=True)
    match target:
        case EndOfArchive():
            return intact
        case TimeTarget():
            return [backup for backup in intact if backup.time <= target.time]
        case LsnTarget():
            return [backup for backup in intact if backup.end_lsn <= target.lsn]


def clean_first(backups: Sequence[Backup], archive: ArchiveListing, timeline: int) -> list[Backup]:
    """Move a candidate with a flaw to the end, if the WAL of a sound one leads as far."""
    flawed = {backup for backup in backups if archive.flaw_of(backup, timeline)}
    if not flawed:
        return list(backups)
    ends = {backup: archive.route(backup, timeline).end for backup in backups}
    clean_end = max((ends[b] for b in backups if b not in flawed), default=0)
    return sorted(backups, key=lambda b: b in flawed and ends[b] <= clean_end)


def first_segment_to_search(backup: Backup, at: datetime) -> int:
    """Return the number of the first segment in which the backup may have a commit after `at`. If
    `at` is in the second of the backup's time, the whole backup may be later."""
    if backup.time + timedelta(seconds=1) <= at:
        return backup.start_lsn // backup.segment_size
    return 0


def has_no_later_commit(last_commit: datetime | None, at: datetime) -> bool:
    """Whether the last commit in the WAL before a backup's end is not later than `at`."""
    return last_commit is None or last_commit <= at


def no_candidate(backups: Sequence[Backup], damaged: Mapping[str, str], label: str) -> Refused:
    """Return the error for a target that none of the `backups` in its history precedes."""
    if damaged:
        why = "omit --set" if label else "no other backup leads to the target"
        return Refused("; ".join((*damaged.values(), why)), "damaged_backup")
    return _before_backups(backups[0])


def _before_backups(first: Backup) -> Refused:
    return Refused(
        f"the target is before the end of the backup {first.label}, which ended at "
        f"{format_lsn(first.end_lsn)}, about {format_time(first.time)}: choose a later target"
    )

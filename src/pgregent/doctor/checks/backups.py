"""Checks the backups and their tests, and reports their ages."""

from collections.abc import Iterator
from dataclasses import dataclass

from pgregent.doctor.facts import Cluster
from pgregent.doctor.findings import DAY, Finding, finding, format_duration

MAX_BACKUP_AGE = 8 * DAY
"""The age in seconds above which the last backup is reported as too old. The value allows for
weekly backups, and is the same in alerts.yml."""
_SHOWN = {
    "last_backup": "last backup",
    "last_archived": "last archived WAL",
    "last_successful_test": "last successful backup test",
}


@dataclass(frozen=True, slots=True, kw_only=True)
class BackupSummary:
    """The Unix times of the last events: 0 means never, and None that no member knows."""

    last_backup: float | None
    last_archived: float | None
    last_successful_test: float | None
    text: str
    """The ages of these events, as one line for the operator."""


def _newest(cluster: Cluster, field: str) -> tuple[float | None, float]:
    """Return the latest time that any member reports for the event `field`, such as last_backup,
    and its age in seconds. The time is 0 if the event never happened, and None if nobody knows."""
    found = ((getattr(f.backups, field), f.backups.at) for f in cluster.facts.values())
    return max(((at, max(0, now - at)) for at, now in found if at is not None), default=(None, 0))


def summarize(cluster: Cluster | None) -> BackupSummary:
    found = {field: _newest(cluster, field) if cluster else (None, 0) for field in _SHOWN}
    ages = (
        f"{_SHOWN[field]}: "
        + (f"{format_duration(age)} ago" if at else "unknown" if at is None else "none")
        for field, (at, age) in found.items()
    )
    times = {field: at for field, (at, _) in found.items()}
    return BackupSummary(**times, text="; ".join(ages))


def check_backups(cluster: Cluster) -> Iterator[Finding]:
    readers = {n: f.backups for n, f in cluster.facts.items() if f.backups.uses_pgbackrest}
    for name, one in readers.items():
        if one.error:
            text = f"could not read the backup repository: {one.error}"
            yield finding("repository_unreadable", name, text)
        elif one.last_backup is None:
            yield finding("not_checked", name, "the backup repository has not answered yet")
    last, age = _newest(cluster, "last_backup")
    if last == 0 and readers:
        yield finding("no_backup", None, "the repository has no backup of this cluster")
    elif last == 0:
        remedy = "see docs/backup.md; if dumps or snapshots are enough, use `--ignore no_backup`"
        yield finding("no_backup", None, "no backups with a WAL archive are set up", remedy=remedy)
    elif age > MAX_BACKUP_AGE:
        yield finding("backup_old", None, f"the last backup is {format_duration(age)} old")
    elif not readers and any(
        f.backups.at and f.server and f.server.settings["archive_mode"] != "off"
        for f in cluster.facts.values()
    ):
        text = "backups were not checked, because archive_command is no plain call of pgBackRest"
        yield finding("backup_unknown", None, text)
    tested, age = _newest(cluster, "last_test")
    if tested != _newest(cluster, "last_successful_test")[0]:
        text = f"the last backup test failed {format_duration(age)} ago"
        yield finding("backup_test_failed", None, text)
    elif last and not tested:
        yield finding("backup_untested", None, "no test has shown that a backup can be restored")

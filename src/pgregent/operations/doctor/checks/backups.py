"""Checks the backups and their tests, and reports their ages."""

from collections.abc import Iterator, Mapping
from dataclasses import dataclass

from pgregent.common.utilities.timeline_history import STUB
from pgregent.core.types.backup_status import BackupStatus, RepositoryStatus, RepositoryView
from pgregent.core.types.problem_kinds import ARCHIVE_GAP
from pgregent.member.health.finding_kinds import NOTE
from pgregent.member.health.findings import DAY, Finding, finding, format_duration
from pgregent.operations.doctor.facts import Cluster, Facts
from pgregent.operations.standby_cluster.decisions.rehearsal import isolated_promotion

MAX_BACKUP_AGE = 8 * DAY
"""The age in seconds above which the last backup is reported as too old. The value allows for
weekly backups, and is the same in alerts.yml."""
MAX_TEST_AGE = 35 * DAY
"""The same for the last successful backup test. The value allows for monthly tests."""
FIRST_TEST_S = DAY
"""The time that a scheduled test gets for its first result, once there is a backup."""
LISTED_WITHIN_S = 60.0
"""The time from a backup's end until every host lists it. NFS caches attributes that long."""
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


def _primarys(cluster: Cluster) -> BackupStatus:
    facts = cluster.facts.get(cluster.leader or "")
    return facts.backups if facts else BackupStatus()


def _newest(cluster: Cluster, field: str) -> tuple[float | None, float]:
    """Return the latest time that any member reports for the event `field`, such as last_backup,
    and its age in seconds. The time is 0 if the event never happened, and None if nobody knows."""
    statuses = [facts.backups for facts in cluster.facts.values()]
    if field == "last_backup" and (primary := _primarys(cluster)).repositories:
        statuses = [primary]
    found = ((getattr(status, field), status.at) for status in statuses)
    return max(((at, max(0, now - at)) for at, now in found if at is not None), default=(None, 0))


def summarize(cluster: Cluster | None) -> BackupSummary:
    found = {field: _newest(cluster, field) if cluster else (None, 0) for field in _SHOWN}
    times = {field: at for field, (at, _) in found.items()}
    ages = {
        field: f"{format_duration(age)} ago" if at else "unknown" if at is None else "none"
        for field, (at, age) in found.items()
    }
    if cluster and _relies_on_upstream(cluster):
        times["last_successful_test"] = None
        ages["last_successful_test"] = "known only to the upstream cluster"
    text = "; ".join(f"{_SHOWN[field]}: {age}" for field, age in ages.items())
    return BackupSummary(**times, text=text)


def check_backups(cluster: Cluster) -> Iterator[Finding]:
    readers = {n: f.backups for n, f in cluster.facts.items() if f.backups.uses_pgbackrest}
    for name, one in readers.items():
        if one.error:
            text = f"could not read the backup repository: {one.error}"
            yield finding("repository_unreadable", name, text)
        elif one.last_backup is None:
            yield finding("not_checked", name, "the backup repository has not answered yet")
        for warning in one.warnings:
            yield finding("pgbackrest_warning", name, f"pgBackRest warns: {warning}")
    yield from _check_configured(readers)
    primary = _primarys(cluster)
    yield from _check_shared(readers, primary)
    yield from _check_work(primary)
    last, age = _newest(cluster, "last_backup")
    if primary.repositories:
        for repository in primary.repositories:
            yield from _check_repository(repository, primary.at)
    elif last == 0 and readers:
        yield finding("no_backup", None, "the repository has no backup of this cluster")
    elif last == 0:
        remedy = (
            "set up pgBackRest; if dumps or snapshots are enough, list no_backup in "
            "pgregent.doctor.ignore"
        )
        yield finding("no_backup", None, "no backups with a WAL archive are set up", remedy=remedy)
    elif age > MAX_BACKUP_AGE:
        yield finding("backup_old", None, f"the last backup is {format_duration(age)} old")
    elif not readers and any(map(_archives, cluster.facts.values())):
        text = "backups were not checked, because archive_command is no plain call of pgBackRest"
        yield finding("backup_unknown", None, text, "" if _needs_backups(cluster) else NOTE)
    if not _relies_on_upstream(cluster):
        yield from _check_tests(cluster, has_backup=bool(last))


def _archives(facts: Facts) -> bool:
    """Whether the member archives. Another check reports a command that discards the WAL."""
    if not facts.backups.at or facts.server is None:
        return False
    return facts.server.settings["archive_mode"] != "off" and not facts.server.discards_wal


def _relies_on_upstream(cluster: Cluster) -> bool:
    """Whether this is a standby cluster or a rehearsal. Its upstream takes and tests the backups,
    and does not tell it the results."""
    if cluster.register is not None and cluster.register.is_standby_cluster:
        return True
    return isolated_promotion(cluster.register) is not None


def _needs_backups(cluster: Cluster) -> bool:
    """Whether the cluster is no playground, whose DCS is a file, standby cluster or rehearsal."""
    if _relies_on_upstream(cluster):
        return False
    return not any(one.dcs and one.dcs.product == "local" for one in cluster.facts.values())


def _check_tests(cluster: Cluster, *, has_backup: bool) -> Iterator[Finding]:
    tested, age = _newest(cluster, "last_test")
    severity = "" if _needs_backups(cluster) else NOTE
    if tested != _newest(cluster, "last_successful_test")[0]:
        text = f"the last backup test failed {format_duration(age)} ago"
        yield finding("backup_test_failed", None, text)
    elif has_backup and not tested:
        text = "no test has shown that a backup can be restored"
        awaited = (facts.test_awaited_for for facts in cluster.facts.values())
        waits = [seconds for seconds in awaited if seconds is not None]
        if waits and max(waits) <= FIRST_TEST_S:
            remedy = "wait for the scheduled test, which follows the first backup"
            yield finding("backup_untested", None, text, NOTE, remedy)
        else:
            yield finding("backup_untested", None, text, severity)
    elif has_backup and age > MAX_TEST_AGE:
        text = f"the last backup test was {format_duration(age)} ago"
        yield finding("backup_untested", None, text, severity)


def _check_configured(readers: Mapping[str, BackupStatus]) -> Iterator[Finding]:
    """Report a member that lacks a repository, which gets no WAL while it is the primary."""
    keys = {key for status in readers.values() for key in status.configured}
    for name, status in readers.items():
        if status.configured and (lacking := sorted(keys.difference(status.configured))):
            text = f"its pgBackRest has no repo{lacking[0]}, which another member has"
            remedy = "give pgBackRest the same repositories on all members"
            yield finding("repository_unreadable", name, text, remedy=remedy)


def _check_shared(readers: Mapping[str, BackupStatus], primary: BackupStatus) -> Iterator[Finding]:
    """Report a repository that only the primary's host has, and that would be lost with it."""
    known = {view.key: view for view in primary.views}
    for name, status in readers.items():
        for view in status.views:
            if (other := known.get(view.key)) and _overlooks(view, other):
                text = f"its repo{view.key} lacks the newest backup in the primary's repo{view.key}"
                yield finding("repository_not_shared", name, text)


def _overlooks(view: RepositoryView, primarys: RepositoryView) -> bool:
    return view.newest_backup < primarys.newest_backup < view.listed_at - LISTED_WITHIN_S


def _check_repository(repository: RepositoryStatus, now: float) -> Iterator[Finding]:
    name = f"repo{repository.key}"
    if repository.foreign_timeline:
        timeline = repository.foreign_timeline
        text = f"another server has written timeline {timeline} to the archive in {name}"
        yield finding("foreign_timeline", None, text)
    elif repository.placeholders:
        text = (
            f"another server has left placeholder history files up to timeline "
            f"{repository.placeholders[-1]} in {name}, so a plain `pgbackrest restore` fails"
        )
        yield finding(
            "foreign_timeline", None, text, remedy=_how_to_remove_placeholders(repository)
        )
    if repository.damaged:
        text = f"the backup {repository.damaged} in {name} has damaged pages, so nothing expires"
        yield finding("backup_damaged", None, text)
    for label in repository.incomplete:
        text = (
            f"files of the backup {label} in {name} are missing, so neither it nor a backup that "
            "depends on it can be restored"
        )
        yield finding("backup_incomplete", None, text)
    if repository.wrong_history:
        text = (
            f"the history file of this cluster's timeline {repository.wrong_history} in {name} is "
            "another server's, so none of its backups can be restored up to now"
        )
        remedy = "stop that server; see docs/troubleshooting.md#a-history-file-was-overwritten"
        yield finding("foreign_timeline", None, text, remedy=remedy)
    elif repository.gap:
        text = f"{name} lacks {repository.gap}, so none of its backups can be restored up to now"
        yield finding(ARCHIVE_GAP, None, text)
    elif repository.last_backup == 0:
        yield finding("no_backup", None, f"{name} has no usable backup of this cluster")
    elif repository.last_backup and (age := now - repository.last_backup) > MAX_BACKUP_AGE:
        text = f"the last usable backup in {name} is {format_duration(age)} old"
        yield finding("backup_old", None, text)


def _how_to_remove_placeholders(repository: RepositoryStatus) -> str:
    """The command compares each file, since a failover may have made it a real one by then."""
    first, last = repository.placeholders
    call = f"pgbackrest --stanza={repository.path.split('/')[1]} --repo={repository.key}"
    return (
        f"remove them as postgres on the primary: `for n in $(seq {first} {last}); do "
        f'f=$(printf {repository.path}/%08X.history $n); if [ "$({call} repo-get $f)" = '
        f'"{STUB.decode().strip()}" ]; then {call} repo-rm $f; fi; done`'
    )


def _check_work(primary: BackupStatus) -> Iterator[Finding]:
    work = primary.work
    for failure in work.failures:
        text = f"the last {failure.type} backup into repo{failure.repository} failed"
        yield finding("backup_failing", None, f"{text}: {failure.error}")
    if work.backup_error and not work.failures and not primary.error:
        yield finding("backup_failing", None, f"the scheduled backup failed: {work.backup_error}")
    for key in work.without_retention:
        text = f"this host sets no repo{key}-retention-full, so the backups in repo{key} pile up"
        yield finding("backups_never_expire", None, text)
    if work.test_error:
        text = f"the scheduled backup test has no result: {work.test_error}"
        yield finding("backup_test_overdue", None, text)

"""What the primary knows of each repository becomes findings. These tests need no server."""

from dataclasses import replace

from pgregent.core.types.backup_status import BackupStatus, RepositoryStatus, RepositoryView
from pgregent.member.health.findings import DAY
from pgregent.operations.doctor.checks.backups import check_backups
from pgregent.operations.doctor.facts import Cluster, Facts
from tests.rigs.api.statuses import status_with

NOW = 100 * DAY


def status(*ages: float, configured: tuple[int, ...] = (1, 2)) -> BackupStatus:
    repositories = (RepositoryStatus(key=n, last_backup=NOW - age) for n, age in enumerate(ages, 1))
    return BackupStatus(
        at=NOW,
        uses_pgbackrest=True,
        last_backup=NOW - max(ages, default=0),
        last_test=NOW,
        last_successful_test=NOW,
        configured=configured,
        repositories=tuple(repositories),
    )


def kinds(primary: BackupStatus, standby: BackupStatus) -> list[tuple[str, str | None]]:
    facts = {"n1": Facts(backups=primary), "n2": Facts(backups=standby)}
    cluster = Cluster(status_with(primary="n1"), None, {}, {}, facts)
    return [(one.kind, one.member) for one in check_backups(cluster)]


def test_a_new_backup_in_one_repository_does_not_hide_an_old_one_in_another() -> None:
    assert kinds(status(DAY, DAY), status()) == []
    assert kinds(status(DAY, 9 * DAY), status()) == [("backup_old", None)]


def test_a_member_that_lacks_a_repository_is_reported() -> None:
    assert kinds(status(DAY, configured=(1,)), status()) == [("repository_unreadable", "n1")]
    assert kinds(status(DAY, DAY), status(configured=())) == [], "it has not read its repositories"


def test_a_repository_that_only_the_primary_has_is_reported() -> None:
    def seeing(newest_backup: float, listed_at: float = NOW) -> BackupStatus:
        view = RepositoryView(key=1, listed_at=listed_at, newest_backup=newest_backup)
        return replace(status(DAY, DAY), views=(view,))

    primary = seeing(NOW - DAY)
    assert kinds(primary, seeing(0)) == [("repository_not_shared", "n2")]
    assert kinds(primary, seeing(NOW - 2 * DAY)) == [("repository_not_shared", "n2")]
    assert kinds(primary, primary) == []
    assert kinds(primary, seeing(0, listed_at=NOW - DAY)) == [], "it looked before the backup"

"""`pgregent doctor` reports backups that are missing, old, damaged, failing or untested."""

from dataclasses import replace
from typing import Any

import pytest

from pgregent.common.ports.health import DcsFacts
from pgregent.core.types.backup_status import (
    BackupStatus,
    BackupWork,
    FailedBackup,
    RepositoryStatus,
    RepositoryView,
)
from pgregent.operations.doctor.facts import Cluster
from pgregent.operations.doctor.report import build_report, run_checks
from tests.operations.doctor.checks.clusters import (
    DAY,
    MINUTE,
    found,
    healthy,
    standby_cluster,
    with_facts,
    with_server,
    with_settings,
)

NOW = 100 * DAY
YESTERDAY = NOW - DAY
TESTED = BackupStatus(
    at=NOW,
    uses_pgbackrest=True,
    last_backup=YESTERDAY,
    last_archived=NOW - MINUTE,
    last_test=NOW - 2 * DAY,
    last_successful_test=NOW - 2 * DAY,
    configured=(1, 2),
)
REPOSITORY = RepositoryStatus(key=1, last_backup=YESTERDAY)
FAILURE = FailedBackup(repository=1, type="full", at=YESTERDAY, error="disk full")
NEVER_TESTED = {"last_test": 0.0, "last_successful_test": 0.0}


def with_backups(cluster: Cluster, names: str, **changes: Any) -> Cluster:
    for name in names.split():
        cluster = with_facts(cluster, name, backups=replace(cluster.facts[name].backups, **changes))
    return cluster


def backed_up(**changes: Any) -> Cluster:
    """Return a cluster whose members report the same, and nothing about single repositories."""
    return with_facts(healthy(), "n1 n2 n3", backups=replace(TESTED, **changes))


def with_second_repository(**changes: Any) -> Cluster:
    second = replace(REPOSITORY, key=2, **changes)
    return with_backups(backed_up(), "n1", repositories=(REPOSITORY, second))


@pytest.mark.parametrize(
    ("changes", "expected"),
    [
        ({}, []),
        ({"last_backup": NOW - 8 * DAY}, []),
        ({"last_backup": NOW - 8 * DAY - 1}, ["warning backup_old"]),
        ({"last_backup": 0.0, **NEVER_TESTED}, ["warning no_backup"]),
        ({"last_test": YESTERDAY}, ["warning backup_test_failed"]),
        ({"last_test": YESTERDAY, "last_successful_test": 0.0}, ["warning backup_test_failed"]),
        (NEVER_TESTED, ["warning backup_untested"]),
        (dict.fromkeys(NEVER_TESTED, NOW - 35 * DAY), []),
        (dict.fromkeys(NEVER_TESTED, NOW - 35 * DAY - 1), ["warning backup_untested"]),
    ],
    ids=str,
)
def test_the_last_backup_and_its_test(changes: dict[str, Any], expected: list[str]) -> None:
    assert found(backed_up(**changes)) == expected


def test_a_successful_test_on_one_member_makes_up_for_an_earlier_failure_on_another() -> None:
    cluster = with_backups(backed_up(), "n2", last_successful_test=0.0, last_test=NOW - 3 * DAY)
    assert found(cluster) == []
    assert found(with_backups(cluster, "n2", last_test=NOW)) == ["warning backup_test_failed"]


def test_a_scheduled_test_gets_a_day_for_its_first_result() -> None:
    cluster = with_facts(backed_up(**NEVER_TESTED), "n1", test_awaited_for=0.0)
    assert found(cluster) == ["note backup_untested"]
    late = with_facts(cluster, "n2", test_awaited_for=DAY + 1)
    assert found(late) == ["warning backup_untested"], "a restart of one agent hides nothing"


def test_a_standby_cluster_leaves_the_tests_to_its_upstream() -> None:
    untested = replace(TESTED, **NEVER_TESTED)
    cluster = with_facts(standby_cluster(), "n1 n2 n3", backups=untested, test_awaited_for=0.0)
    assert found(cluster) == []
    summary = build_report("demo", (), cluster).backups
    assert (summary.last_backup, summary.last_successful_test) == (YESTERDAY, None)
    assert found(with_backups(cluster, "n2", error="denied")) == [
        "warning repository_unreadable n2"
    ]


def test_a_playground_needs_neither_known_backups_nor_tests() -> None:
    unknown = with_facts(healthy(), "n1 n2 n3", backups=BackupStatus(at=NOW))
    for cluster in (unknown, backed_up(**NEVER_TESTED)):
        playground = with_facts(cluster, "n1 n2 n3", dcs=DcsFacts("local"))
        assert {one.severity for one in run_checks(playground)} == {"note"}


def test_a_member_that_cannot_read_the_repository() -> None:
    cluster = with_backups(backed_up(), "n2", last_backup=None)
    assert found(cluster) == ["unknown not_checked n2"]
    assert found(with_backups(cluster, "n2", error="denied")) == [
        "warning repository_unreadable n2"
    ]


def test_no_backup_is_not_claimed_if_no_member_can_read_the_repository() -> None:
    cluster = backed_up(last_backup=None, error="denied", **NEVER_TESTED)
    assert found(cluster) == [f"warning repository_unreadable n{n}" for n in (1, 2, 3)]


def test_a_cluster_without_pgbackrest_is_told_how_to_accept_that() -> None:
    def advises_ignoring(cluster: Cluster) -> bool:
        (one,) = run_checks(cluster)
        assert (one.kind, one.severity) == ("no_backup", "warning")
        return "pgregent.doctor.ignore" in one.remedy

    assert advises_ignoring(backed_up(last_backup=0.0, uses_pgbackrest=False))
    assert not advises_ignoring(backed_up(last_backup=0.0))


def test_backups_of_another_tool_are_unknown() -> None:
    cluster = with_facts(healthy(), "n1 n2 n3", backups=BackupStatus(at=NOW))
    assert found(cluster) == ["warning backup_unknown"]
    assert found(with_facts(cluster, "n1", server=None)) == ["warning backup_unknown"]
    assert build_report("demo", run_checks(cluster), cluster, ["backup_unknown"]).status == "ok"
    discarding = with_server(cluster, "n1 n2 n3", discards_wal=True)
    assert {one.kind for one in run_checks(discarding)} == {"archive_discarded"}
    assert found(with_settings(cluster, "n1 n2 n3", archive_mode="off")) == ["note no_archive"]


@pytest.mark.parametrize(
    ("changes", "expected"),
    [
        ({}, []),
        ({"last_backup": NOW - 8 * DAY}, []),
        ({"last_backup": NOW - 8 * DAY - 1}, ["warning backup_old"]),
        ({"last_backup": 0.0}, ["warning no_backup"]),
        ({"last_backup": None}, []),  # The member's `error` says that it is unreadable.
        ({"gap": "000000030000000000000005"}, ["critical archive_gap"]),
        ({"gap": "000000030000000000000005", "last_backup": 0.0}, ["critical archive_gap"]),
        ({"damaged": "20260101-000000F"}, ["critical backup_damaged"]),
        ({"foreign_timeline": 4}, ["critical foreign_timeline"]),
        ({"wrong_history": 4, "last_backup": 0.0}, ["critical foreign_timeline"]),
    ],
    ids=str,
)
def test_a_sound_repository_hides_no_fault_of_another(
    changes: dict[str, Any], expected: list[str]
) -> None:
    assert found(with_second_repository(**changes)) == expected


def test_each_member_needs_the_repositories_of_the_others() -> None:
    cluster = with_backups(backed_up(), "n3", configured=(1,))
    assert found(cluster) == ["warning repository_unreadable n3"]
    assert found(with_backups(cluster, "n3", configured=())) == [], "it has read none yet"


@pytest.mark.parametrize(
    ("key", "newest_backup", "listed_at", "is_reported"),
    [
        (1, 0.0, NOW, True),
        (1, YESTERDAY - 1, YESTERDAY + MINUTE + 1, True),
        (1, YESTERDAY - 1, YESTERDAY + MINUTE, False),
        (1, YESTERDAY, NOW, False),
        (1, YESTERDAY + 1, NOW, False),
        (2, 0.0, NOW, False),
    ],
)
def test_a_standby_has_to_see_the_primarys_backup_after_a_minute(
    key: int, newest_backup: float, listed_at: float, is_reported: bool
) -> None:
    primarys = RepositoryView(key=1, listed_at=NOW, newest_backup=YESTERDAY)
    standbys = RepositoryView(key=key, listed_at=listed_at, newest_backup=newest_backup)
    cluster = with_backups(backed_up(), "n1", views=(primarys,))
    cluster = with_backups(cluster, "n2", views=(standbys,))
    assert found(cluster) == (["warning repository_not_shared n2"] if is_reported else [])


@pytest.mark.parametrize(
    ("work", "error", "expected"),
    [
        (BackupWork(failures=(FAILURE,)), "", "backup_failing"),
        (BackupWork(backup_error="no lock"), "", "backup_failing"),
        (BackupWork(failures=(FAILURE,), backup_error="disk full"), "", "backup_failing"),
        (BackupWork(backup_error="denied"), "denied", "repository_unreadable n1"),
        (BackupWork(test_error="no space"), "", "backup_test_overdue"),
    ],
)
def test_a_failure_of_the_primarys_work_is_reported_once(
    work: BackupWork, error: str, expected: str
) -> None:
    assert found(with_backups(backed_up(), "n1", work=work, error=error)) == [f"warning {expected}"]


def test_the_summary_has_the_newest_event_that_any_member_knows() -> None:
    cluster = with_backups(backed_up(), "n2", last_backup=NOW - 5 * MINUTE, last_archived=None)
    summary = build_report("demo", (), cluster).backups
    times = (summary.last_backup, summary.last_archived, summary.last_successful_test)
    assert times == (NOW - 5 * MINUTE, NOW - MINUTE, NOW - 2 * DAY)
    assert all(age in summary.text for age in ("5 min", "1 min", "2 days"))


def test_only_the_primary_knows_which_backups_are_usable() -> None:
    cluster = with_backups(with_second_repository(), "n2", last_backup=NOW, last_archived=NOW)
    summary = build_report("demo", (), cluster).backups
    assert (summary.last_backup, summary.last_archived) == (YESTERDAY, NOW)


def test_the_summary_distinguishes_no_backup_from_an_unknown_one() -> None:
    never = build_report("demo", (), backed_up(last_backup=0.0)).backups
    assert (never.last_backup, "unknown" in never.text) == (0.0, False)
    for cluster in (backed_up(last_backup=None), None):
        unknown = build_report("demo", (), cluster).backups
        assert (unknown.last_backup, "unknown" in unknown.text) == (None, True)


def test_missing_files_a_lack_of_retention_and_pgbackrests_warnings_are_warnings() -> None:
    assert found(with_second_repository(incomplete=("a",))) == ["warning backup_incomplete"]
    piling_up = with_backups(backed_up(), "n1", work=BackupWork(without_retention=(2,)))
    assert found(piling_up) == ["warning backups_never_expire"]
    misspelt = with_backups(backed_up(), "n2", warnings=("invalid option 'process_max'",))
    assert found(misspelt) == ["warning pgbackrest_warning n2"]

"""`pgregent doctor` turns the probes' results into findings. ../test_readiness.py causes the same
faults on real servers."""

from dataclasses import replace
from typing import Any

import pytest

from pgregent.core.types.unapplied import LOCAL, NOT_APPLIED, OVERRIDDEN, UNSUPPORTED, Unapplied
from pgregent.operations.doctor.checks.storage import check_room_for_clones
from pgregent.operations.doctor.facts import Cluster
from pgregent.operations.doctor.probe_results import Databases, FailedLogin, ReadOnly, SmallDisk
from tests.operations.doctor.checks.clusters import (
    DAY,
    found,
    healthy,
    never_promoted,
    with_catalog,
    with_facts,
    with_probes,
    with_settings,
    with_status,
)


def unapplied(kind: str) -> dict[str, Any]:
    return {"unapplied": (Unapplied(kind=kind, setting="work_mem", text="differs", remedy=""),)}


@pytest.mark.parametrize(
    ("results", "expected"),
    [
        ({"start_error": "no key"}, "critical start_would_fail n2"),
        ({"agent_error": "no key"}, "warning config_invalid n2"),
        ({"start_error": "no key", "agent_error": "no key"}, "critical start_would_fail n2"),
        ({"load_error": "wrong version"}, "warning library_missing n2"),
        ({"missing_programs": {"wal-g": "archive_command"}}, "warning program_missing n2"),
        ({"missing_tablespaces": ("/fast",)}, "critical tablespace_missing n2"),
        ({"unreadable_files": ("base/notes",)}, "warning file_unreadable n2"),
        ({"blocked_poolers": {"app": "it is paused"}}, "critical pooler_blocked"),
        (unapplied(NOT_APPLIED), "warning setting_not_applied n2"),
        (unapplied(OVERRIDDEN), "warning setting_overridden n2"),
        (unapplied(UNSUPPORTED), "warning setting_unsupported n2"),
        (unapplied(LOCAL), "note setting_local n2"),
    ],
)
def test_a_failed_trial(results: dict[str, Any], expected: str) -> None:
    assert found(with_probes(healthy(), "n2", **results)) == [expected]


@pytest.mark.parametrize("is_estimate", [False, True])
def test_a_disk_without_room_for_a_clone_is_a_note(is_estimate: bool) -> None:
    disk = SmallDisk(directory="/fast", needed=3 << 30, free=5 << 20, is_estimate=is_estimate)
    cluster = with_probes(healthy(), "n2", small_disks=(disk,))
    assert found(cluster) == ["note no_room_for_clone n2"]
    (note,) = check_room_for_clones(cluster)
    assert all(part in note.text for part in ("/fast", "3.0 GB", "5 MB"))
    assert ("up to" in note.text) is is_estimate
    assert "pgregent reinit --in-place n2" in note.remedy


def test_the_remedy_for_a_small_disk_names_the_old_data_on_it() -> None:
    old = ("/fast/main.aside-1", "/fast/main.before-restore-2")
    disk = SmallDisk(directory="/fast", needed=2, free=1, is_estimate=False, old_data=old)
    (note,) = check_room_for_clones(with_probes(healthy(), "n2", small_disks=(disk,)))
    assert all(directory in note.remedy for directory in old)


def test_a_pending_restart_is_reported_once() -> None:
    cluster = with_status(healthy(), "n2", pending_restart={"work_mem": ["1", "2"]})
    cluster = with_probes(cluster, "n2", **unapplied("pending_restart"))
    assert found(cluster) == ["warning pending_restart n2"]


@pytest.mark.parametrize(
    ("results", "expected"),
    [
        ({"file_errors": ("line 1",)}, "warning invalid_line n2"),
        ({"unloaded_files": ("pg_hba.conf",)}, "warning reload_needed n2"),
        ({"checksum_failures": {'database "shop"': 1}}, "critical checksum_failure n2"),
    ],
)
def test_a_fault_that_the_catalog_shows(results: dict[str, Any], expected: str) -> None:
    cluster = with_probes(healthy(), "n1", catalog=None)
    assert found(with_catalog(cluster, "n2", **results)) == [expected]


@pytest.mark.parametrize(
    ("databases", "expected"),
    [
        (Databases(), []),
        (Databases(login_errors={"shop": "no locale"}), ["critical database_unusable n2"]),
        (Databases(missing_libraries={"postgis": "a function"}), ["warning library_missing n2"]),
        (Databases(changed_collations=("de",)), ["warning collation_mismatch n2"]),
        (Databases(unusable_collations=("de",)), ["warning locale_missing n2"]),
        (Databases(misordered=("users_pkey",)), []),
        (Databases(stale_indexes=("users_pkey",)), ["warning collation_mismatch n2"]),
        (Databases(unversioned=("shop",)), ["note collation_mismatch n2"]),
    ],
)
def test_a_fault_in_a_database(databases: Databases, expected: list[str]) -> None:
    assert found(with_probes(healthy(), "n2", databases=databases)) == expected


def test_only_the_primary_reports_an_invalid_index() -> None:
    databases = Databases(invalid_indexes=("orders_slow",))
    assert found(with_probes(healthy(), "n1", databases=databases)) == ["warning invalid_index n1"]
    assert found(with_probes(healthy(), "n2", databases=databases)) == []


@pytest.mark.parametrize(
    ("role", "target", "from_file", "severity"),
    [
        ("replication", "n1", False, "critical"),
        ("superuser", "n2", False, "critical"),
        ("superuser", "n1", False, "warning"),
        ("rewind", "n1", False, "warning"),
        ("replication", "", False, "warning"),  # This is the upstream cluster.
        ("replication", "n1", True, "warning"),
    ],
)
def test_a_login_is_critical_if_streaming_or_the_agents_own_session_needs_it(
    role: str, target: str, from_file: bool, severity: str
) -> None:
    login = FailedLogin(role=role, user="u", member=target, error="denied", from_file=from_file)
    cluster = with_probes(healthy(), "n2", failed_logins=(login,))
    assert found(cluster) == [f"{severity} login_failed n2"]


@pytest.mark.parametrize(
    ("left", "expected"),
    [
        (30 * DAY, []),
        (30 * DAY - 1, ["warning role_expiry"]),
        (DAY, ["warning role_expiry"]),
        (DAY - 1, ["critical role_expiry"]),
    ],
)
def test_a_password_is_due_within_30_days_and_critical_within_one(
    left: float, expected: list[str]
) -> None:
    cluster = with_catalog(healthy(), "n1 n2 n3", role_expires_in={"replicator": left})
    assert found(cluster) == expected
    assert found(with_probes(cluster, "n1", catalog=None)) == expected


def test_a_lagging_standby_does_not_report_a_password_that_the_primary_has_renewed() -> None:
    cluster = with_catalog(healthy(), "n2 n3", role_expires_in={"replicator": 0.0})
    assert found(replace(cluster, probes={n: cluster.probes[n] for n in ("n2", "n1", "n3")})) == []


def read_only(names: str, *, database: str = "", role: str = "") -> Cluster:
    default = ReadOnly(database=database, role=role, source="a file")
    return with_catalog(healthy(), names, read_only=(default,))


def test_a_server_that_is_read_only_for_everyone() -> None:
    assert found(never_promoted(read_only("n1 n2 n3"), "n3")) == [
        "critical read_only n1",
        "note read_only n3",
        "warning read_only n2",
    ]


@pytest.mark.parametrize(
    ("database", "role", "severity"),
    [("shop", "", "warning"), ("", "reports", "note"), ("shop", "reports", "note")],
)
def test_a_read_only_database_or_role_is_reported_for_the_primary(
    database: str, role: str, severity: str
) -> None:
    cluster = read_only("n1 n2 n3", database=database, role=role)
    assert found(cluster) == [f"{severity} read_only n1"]


def decoding_with(plugin: str, installed_on: str) -> Cluster:
    cluster = with_catalog(healthy(), "n1", slot_plugins={"feed": plugin})
    return with_catalog(cluster, installed_on, installed_libraries=("wal2json",))


@pytest.mark.parametrize("plugin", ["wal2json", "$libdir/wal2json.so"])
def test_every_member_needs_the_plugin_of_the_primarys_slot(plugin: str) -> None:
    assert found(decoding_with(plugin, "n1 n2 n3")) == []
    assert found(decoding_with(plugin, "n1 n3")) == ["warning slot_plugin_refused n2"]


def test_a_plugin_in_another_directory_is_not_called_missing() -> None:
    assert found(decoding_with("/opt/wal2json.so", "")) == []


def test_a_plugin_has_to_be_allowed() -> None:
    cluster = decoding_with("wal2json", "n1 n2 n3")
    assert found(with_catalog(cluster, "n2", allowed_plugins=("wal2json",))) == []
    assert found(with_catalog(cluster, "n2", allowed_plugins=())) == [
        "warning slot_plugin_refused n2"
    ]


def test_a_missing_plugin_is_a_note_on_a_standby_that_is_never_promoted() -> None:
    cluster = never_promoted(never_promoted(decoding_with("wal2json", "n2"), "n1"), "n3")
    assert found(cluster) == ["note slot_plugin_refused n3", "warning slot_plugin_refused n1"]


def test_a_member_without_the_archive_command_of_the_others() -> None:
    cluster = with_catalog(healthy(), "n2", has_archiver=False)
    once = ["warning archive_discarded n2"]
    assert found(cluster) == once
    assert found(with_settings(cluster, "n2", archive_mode="off")) == once
    assert found(with_facts(cluster, "n2", server=None)) == []
    assert found(with_catalog(cluster, "n1 n3", has_archiver=False)) == []


def test_a_member_that_could_not_archive() -> None:
    cluster = with_probes(healthy(), "n3", archive_obstacles=("no access",))
    assert found(cluster) == ["warning archive_would_fail n3"]
    assert found(never_promoted(cluster, "n3")) == ["note archive_would_fail n3"]

"""`pgregent doctor` reports WAL that is not archived, slots that retain WAL, and full disks."""

from dataclasses import replace
from typing import Any

import pytest

from pgregent.common.ports.health import Disk
from pgregent.operations.doctor.facts import Slot
from tests.operations.doctor.checks.clusters import (
    MB,
    MINUTE,
    found,
    healthy,
    with_facts,
    with_server,
    with_settings,
)

ABANDONED = Slot(
    name="barman",
    logical=False,
    active=False,
    wal_status="extended",
    retained=500 * MB,
    of_archive=False,
)


def test_a_cluster_without_an_archive_gets_only_a_note() -> None:
    assert found(with_settings(healthy(), "n1 n2 n3", archive_mode="off")) == ["note no_archive"]


@pytest.mark.parametrize("names", ["n1", "n2", "n2 n3"])
def test_archive_mode_that_is_off_on_some_members_is_a_warning(names: str) -> None:
    assert found(with_settings(healthy(), names, archive_mode="off")) == [
        f"warning archive_discarded {name}" for name in names.split()
    ]


def test_nothing_is_said_about_the_archive_if_no_server_answers() -> None:
    assert found(with_facts(healthy(), "n1 n2 n3", server=None)) == []


def test_an_archive_command_that_does_nothing() -> None:
    cluster = with_server(healthy(), "n2", discards_wal=True)
    assert found(cluster) == ["warning archive_discarded n2"]


def test_wal_may_wait_five_minutes_for_the_archive() -> None:
    assert found(with_server(healthy(), "n1", unarchived_for=5 * MINUTE)) == []
    late = with_server(healthy(), "n1", unarchived_for=5 * MINUTE + 1)
    assert found(late) == ["warning archive_backlog n1"]


@pytest.mark.parametrize(
    ("changes", "kind"),
    [
        ({"retained": 100 * MB + 1}, "slot_retains_wal"),
        ({"retained": 100 * MB}, None),
        ({"logical": True}, "slot_retains_wal"),
        ({"active": True}, None),
        ({"of_archive": True}, None),
        ({"active": True, "wal_status": "unreserved"}, "slot_retains_wal"),
        ({"wal_status": "lost"}, "slot_invalidated"),
        ({"wal_status": "lost", "logical": True}, None),  # The agent reports `slot_lost`.
    ],
    ids=str,
)
def test_a_slot_on_the_primary(changes: dict[str, Any], kind: str | None) -> None:
    cluster = with_server(healthy(), "n1", slots=(replace(ABANDONED, **changes),))
    assert found(cluster) == ([f"warning {kind} n1"] if kind else [])


def test_a_standbys_own_slot_is_reported_but_not_its_copy_of_the_primarys() -> None:
    cluster = with_server(healthy(), "n1", slots=(replace(ABANDONED, active=True),))
    assert found(with_server(cluster, "n2", slots=(ABANDONED,))) == []
    slots = (ABANDONED, replace(ABANDONED, name="own"))
    assert found(with_server(cluster, "n2", slots=slots)) == ["warning slot_retains_wal n2"]


def test_a_standbys_slots_are_checked_while_the_primary_does_not_answer() -> None:
    cluster = with_server(with_facts(healthy(), "n1", server=None), "n2", slots=(ABANDONED,))
    assert found(cluster) == ["warning slot_retains_wal n2"]


@pytest.mark.parametrize(
    ("free", "severity"),
    [(200, None), (199, "warning"), (50, "warning"), (49, "critical"), (0, "critical")],
)
def test_a_disk_needs_20_percent_free_and_is_critical_under_5(
    free: int, severity: str | None
) -> None:
    roomy = Disk(directory="/data", size=1000 * MB, free=900 * MB)
    disks = (roomy, Disk(directory="/wal", size=1000 * MB, free=free * MB))
    expected = [f"{severity} disk_space n3"] if severity else []
    assert found(with_facts(healthy(), "n3", disks=disks)) == expected

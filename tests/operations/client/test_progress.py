"""What a caller concludes if the agent lists its operation, has restarted, or gives no IDs."""

from dataclasses import replace
from typing import Any

import pytest

from pgregent.common.client.statuses import Statuses
from pgregent.common.messages.progress import Operation
from pgregent.common.messages.status import FAILED, RUNNING, SUCCEEDED, Status
from pgregent.operations.client import follow
from pgregent.operations.client.follow import Tracker
from tests.rigs.api.statuses import status_with

BEFORE = status_with(processes={"postmaster": 1})
KINDS = ("switchover", "restart", "reinit", "removal", "accepted_loss", "restore", "rollback")


@pytest.fixture(autouse=True)
def _never_assume_a_beginning(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(follow, "_BEGIN_S", float("inf"))


def tracker(kind: str, operation_id: str) -> Tracker:
    operation = replace(Operation.of(kind, BEFORE), id=operation_id, other="n2", timeline=9)
    return Tracker(operation)


def outcome(tracked: Tracker, **by_node: Status | None) -> str | None:
    progress = tracked.advance(Statuses(by_node))
    return progress.operation.outcome if progress else None


def unchanged(kind: str, **changes: Any) -> Status:
    """The status of n1, which does not work on the operation, and shows none of its effects."""
    primary = "n3" if kind == "accepted_loss" else "n1"
    return status_with(processes={"postmaster": 1}, primary=primary, **changes)


@pytest.mark.parametrize("kind", KINDS)
def test_an_agent_that_has_forgotten_the_id_shows_a_failure_at_once(kind: str) -> None:
    assert outcome(tracker(kind, "a"), n1=unchanged(kind)) == FAILED


@pytest.mark.parametrize("kind", KINDS)
def test_an_agent_that_lists_the_id_decides(kind: str) -> None:
    waiting = unchanged(kind, operations=[{"id": "a", "outcome": RUNNING}])
    assert outcome(tracker(kind, "a"), n1=waiting) == RUNNING


def test_without_an_id_an_operation_fails_only_after_it_has_begun() -> None:
    restart = tracker("restart", "")
    assert outcome(restart, n1=BEFORE) == RUNNING
    assert outcome(restart, n1=replace(BEFORE, restarting=True)) == RUNNING
    assert outcome(restart, n1=BEFORE) == FAILED


def test_a_new_agent_that_knows_no_members_yet_has_removed_none() -> None:
    removal = tracker("removal", "a")
    assert outcome(removal, n1=status_with(members=[], dcs={"ok": False})) == RUNNING
    assert outcome(removal, n1=status_with(members=[], dcs={"ok": True})) == SUCCEEDED


def test_only_a_switchover_can_end_without_its_agent() -> None:
    successor = status_with(name="n2", primary="n2", term=BEFORE.term + 1)
    assert outcome(tracker("switchover", "a"), n1=None, n2=successor) == SUCCEEDED
    assert outcome(tracker("restart", "a"), n1=None, n2=successor) is None


def test_a_standby_cannot_tell_that_a_switchover_has_failed() -> None:
    assert outcome(tracker("switchover", "a"), n1=None, n2=status_with(name="n2")) == RUNNING


def with_new_identity(**changes: Any) -> Status:
    """The status of n1, which streams with another incarnation than before."""
    own = {"name": "n1", "incarnation": "new", "state": "streaming"}
    return status_with(primary="n2", members=[own], **changes)


def test_a_rewind_does_not_pass_for_a_reinitialization() -> None:
    rewound = with_new_identity(rewound_from=BEFORE.own.incarnation)
    assert outcome(tracker("reinit", "a"), n1=rewound) == FAILED
    cloned_and_rewound = with_new_identity(rewound_from="clone")
    assert outcome(tracker("reinit", "a"), n1=cloned_and_rewound) == SUCCEEDED


def test_a_new_identity_does_not_end_a_reinitialization_that_is_under_way() -> None:
    """A member that finds that it has lost WAL changes its identity, and keeps its data."""
    assert outcome(tracker("reinit", "a"), n1=with_new_identity(reinitializing=True)) == RUNNING


def test_an_upgrade_that_is_not_stored_fails_only_when_the_primary_gives_up() -> None:
    assert BEFORE.register is not None
    upgrade = replace(Operation.of("upgrade", BEFORE), id="a", upgrade_id=BEFORE.register.seq + 1)
    assert outcome(Tracker(upgrade), n1=status_with(upgrading=True)) == RUNNING
    assert outcome(Tracker(upgrade), n1=None, n2=status_with(name="n2")) == RUNNING
    assert outcome(Tracker(upgrade), n1=BEFORE) == FAILED

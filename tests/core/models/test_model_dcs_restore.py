"""Tests that the model of DCS data loss loses no commit within its bounds, and that the search
finds each injected bug."""

from typing import Any

import pytest
from bfs import search
from dcs_restore import DcsRestore
from dcs_restore_nodes import Bug
from dcs_restore_state import broken

pytestmark = pytest.mark.slow

# Every one with any number of crashes, restarts, elections and cancellations, and with members
# that are away for as long as they like.
BOUNDS: list[dict[str, Any]] = [
    {"lost_replies": True},
    {"losses": 2},
    {"handovers": True},
    {"nodes": 2, "terms": 3, "handovers": True, "lost_replies": True},
    {"nodes": 2, "alone": True, "changes": 2, "losses": 2, "lost_replies": True},
    {"nodes": 2, "blank": 1},
    {"nodes": 2, "backups": True, "losses": 2},
    {"elsewhere": True},
    {"early_votes": True, "nodes": 2, "lost_replies": True},
]
WIDER: list[dict[str, Any]] = [
    {"handovers": True, "lost_replies": True},
    {"changes": 1},
    {"changes": 1, "alone": True},
    {"losses": 2, "lost_replies": True},
    {"nodes": 2, "blank": 1, "lost_replies": True},
    {"nodes": 2, "terms": 3, "losses": 2, "handovers": True, "writes": 1, "lost_replies": True},
    {"backups": True},
    {"early_votes": True},
]

LOST = {"lost_replies": True}
BUGS: dict[Bug, dict[str, Any]] = {
    Bug.BY_ANYBODY: {"handovers": True, **LOST},
    Bug.ABSENT_NOT_COUNTED: {},
    Bug.ELECTION_OVERWRITTEN: {},
    Bug.HANDOVER_FORGOTTEN: {"handovers": True, **LOST},
    Bug.HEIR_AGREES: {"handovers": True, **LOST},
    Bug.LOST_DROP_FORGOTTEN: {"nodes": 2, "alone": True, "changes": 1, **LOST},
    Bug.ANY_COPY_AGREES: {},
    Bug.LOSS_SEEN_BY_ONE: {"elsewhere": True, "losses": 0},
    Bug.WORD_OF_BEFORE: {"nodes": 2, "losses": 2, "gap": 9, **LOST},
    Bug.SAME_ROUND: {},
    Bug.EARLY_VOTER_AGREES: {"early_votes": True, **LOST},
    Bug.SAME_SEQ: {},
    Bug.ANOTHER_CLUSTER_OVERWRITTEN: {"nodes": 2, "alone": True, "blank": 1},
    Bug.BACKUP_OF_ANY_AGE: {"nodes": 2, "backups": True, "gap": 2},
}
HARMLESS = {Bug.SAME_SEQ_AGREES}


@pytest.mark.parametrize(
    "bounds", [*BOUNDS, *(pytest.param(b, marks=pytest.mark.exhaustive) for b in WIDER)], ids=str
)
def test_the_protocol_holds(bounds: dict[str, Any]) -> None:
    model = DcsRestore(**bounds)
    result = search([model.initial], model.actions, broken)
    print(bounds, result)
    assert result.complete, result
    assert result.broken is None, result


@pytest.mark.parametrize("bug", BUGS, ids=lambda m: m.name)
def test_an_injected_bug_is_found(bug: Bug) -> None:
    model = DcsRestore(bug, **BUGS[bug])
    result = search([model.initial], model.actions, broken, max_states=300_000)
    print(bug.name, result)
    assert result.broken, result
    assert result.path


def test_seq_identifies_a_copy_unless_an_older_copy_was_continued() -> None:
    """One seq, two registers: that takes a DCS that was set back and members who did not know."""
    model = DcsRestore(Bug.SAME_SEQ_AGREES, nodes=2, losses=2, changes=1, lost_replies=True)
    result = search([model.initial], model.actions, broken)
    print(result)
    assert result.complete, result
    assert result.broken is None, result


def test_every_bug_is_tested() -> None:
    assert BUGS.keys() | HARMLESS | {Bug.NONE} == set(Bug)

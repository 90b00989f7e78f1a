"""A cluster is fully redundant only if it survives the loss of any member."""

from collections.abc import Callable
from typing import Any

import pytest

from pgregent.common.client.statuses import Statuses
from pgregent.common.messages.json_format import write_answer
from pgregent.common.messages.status import ProcessIds
from pgregent.core.types.register import SyncSet
from pgregent.member.api.status import status
from pgregent.operations.drill.redundancy import why_not_redundant
from tests.rigs.api.members import N1, N2, N3, node, primary, with_register
from tests.rigs.api.statuses import status_with

Change = Callable[[dict[str, Any]], object]


def verdict_after(change: Change) -> str:
    """Return the verdict on a healthy cluster after `change` is applied to its primary's status."""
    state = with_register(primary(), sync_sets=(SyncSet(primary=N1, k=1, members=(N2, N3)),))
    answer = write_answer(status(node(state), ProcessIds))
    change(answer)
    other = status_with(register=None)
    return why_not_redundant(Statuses({"n1": status_with(**answer), "n2": other, "n3": other}))


def without_a_standby(answer: dict[str, Any]) -> None:
    answer["register"]["rules"][0]["members"].pop()


@pytest.mark.parametrize(
    ("change", "why"),
    [
        (lambda _: None, ""),
        (lambda a: a.update(paused=True), "automatic failover is paused"),
        (lambda a: a.update(serving=False), "no primary accepts writes"),
        (lambda a: a["members"][1].update(state="crashed"), "n2 is crashed, not streaming"),
        (lambda a: a["members"][2].update(timeline=2), "different timelines"),
        (lambda a: a["register"].update(electing=True), "synchronous standby set is changing"),
        (without_a_standby, "waiting until all standbys are synchronous again"),
        (lambda a: a["dcs"].update(ok=False), "the DCS"),
    ],
)
def test_what_is_missing_is_named(change: Change, why: str) -> None:
    found = verdict_after(change)
    assert why in found
    assert bool(why) == bool(found)


@pytest.mark.parametrize(
    ("n2", "n3", "redundant"),
    [
        ({}, {"nosync": True}, True),
        ({}, {"nostream": True}, True),
        ({}, {"replicatefrom": "n2"}, True),
        ({}, {"replicatefrom": "n1"}, False),
        ({"sync_priority": 2}, {}, True),
        ({}, {"sync_priority": 2}, False),
    ],
)
def test_tags_may_exclude_a_standby_from_the_sync_set(
    n2: object, n3: object, redundant: bool
) -> None:
    state = with_register(primary(), sync_sets=(SyncSet(primary=N1, k=1, members=(N2,)),))
    answers = {"n1": status(node(state), ProcessIds)}
    answers |= {n: status_with(register=None, tags=tags) for n, tags in (("n2", n2), ("n3", n3))}
    assert (why_not_redundant(Statuses(answers)) == "") == redundant


def test_an_agent_that_does_not_answer() -> None:
    assert "n1" in why_not_redundant(Statuses({"n1": None}))

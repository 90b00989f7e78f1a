"""Tests in the model of a major upgrade that no commit is lost, and that the cluster can always
revert or finish the upgrade."""

from collections import defaultdict
from collections.abc import Iterator

import pytest
from bfs import search
from upgrade import Bug, State, Step, Upgrade, broken, serves

pytestmark = pytest.mark.slow

TWO = {"nodes": 2, "writes": 1, "elections": 1}
THREE = {"nodes": 3, "writes": 1, "elections": 0}
WIDER = {"nodes": 3, "writes": 2, "elections": 2}


def problem(model: Upgrade) -> str:
    """A broken invariant, or a state from which the cluster never serves again; else empty."""
    sources = defaultdict[State, list[State]](list)

    def actions(state: State) -> Iterator[Step]:
        for label, after in model.actions(state):
            if after.elections == state.elections:  # Recovery must not depend on a new election.
                sources[after].append(state)
            else:
                sources.setdefault(after, [])
            yield label, after

    result = search([model.initial], actions, broken, max_states=6_000_000)
    print(result)
    if not result.complete:
        return str(result)
    healing = [state for state in sources if serves(state)]
    heals = set(healing)
    while healing:
        earlier = [state for state in sources[healing.pop()] if state not in heals]
        heals.update(earlier)
        healing += earlier
    if len(heals) == result.states:
        return ""
    return str(search([model.initial], model.actions, lambda s: None if s in heals else "stuck"))


@pytest.mark.parametrize(
    "bounds", [TWO, THREE, pytest.param(WIDER, marks=pytest.mark.exhaustive)], ids=str
)
def test_the_protocol_holds(bounds: dict[str, int]) -> None:
    assert problem(Upgrade(Bug.NONE, **bounds)) == ""


@pytest.mark.parametrize(
    ("bug", "bounds", "says"),
    [
        (Bug.COPY_BEFORE_THE_LAST_CHECKPOINT, THREE, "lacks commits"),
        (Bug.COMMIT_WITHOUT_A_STANDBY, TWO, "fewer than two"),
        (Bug.COMMIT_SURVIVES_OTHER_WRITES, TWO, "fewer than two"),
        (Bug.REVERTED_BEFORE_THE_CANCELLATION_IS_STORED, TWO, "fewer than two"),
        (Bug.INSTALLED_BEFORE_THE_COMMIT, TWO, "another version"),
        (Bug.INSTALLED_UNDER_A_RUNNING_SERVER, TWO, "another version"),
        (Bug.FILES_TOUCHED_BEFORE_THE_MARK, TWO, "another version"),
        (Bug.OLD_DIRECTORY_STARTED_WITH_NEW_PROGRAMS, THREE, "another version"),
        (Bug.NEXT_AGENT_DOES_NOT_CANCEL, TWO, "stuck"),
        (Bug.RENAMES_NOT_RESUMED, TWO, "stuck"),
    ],
    ids=lambda value: value.name if isinstance(value, Bug) else "",
)
def test_an_injected_bug_is_found(bug: Bug, bounds: dict[str, int], says: str) -> None:
    assert says in problem(Upgrade(bug, **bounds))

"""Tests what the cluster does about a member that returns with an agent from before release 0.7."""

from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import replace

import pytest

from pgregent import __version__
from pgregent.core.heartbeats import heartbeat
from pgregent.core.operations.handover import possible_candidates
from pgregent.core.state import State
from pgregent.core.types.problem_kinds import OLD_RELEASE
from pgregent.core.types.record import Record
from pgregent.core.types.register import Incarnation
from tests.rigs.sim.story import Story


@contextmanager
def old_release(name: str) -> Iterator[None]:
    """Make the member's heartbeats look like those of release 0.6."""
    current = heartbeat.record_of

    def record_of(state: State) -> Record:
        record = current(state)
        if state.me.name != name:
            return record
        return replace(record, release="", agent_pid=1, problems=())

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(heartbeat, "record_of", record_of)
        yield


def published(story: Story) -> dict[str, Record]:
    agents = {name: node.agent for name, node in story.cluster.nodes.items() if node.agent}
    return {name: r for name, agent in agents.items() if (r := agent.state.heartbeats.published)}


def reporting(story: Story) -> list[str]:
    records = published(story).items()
    return [name for name, r in records if any(p.kind == OLD_RELEASE for p in r.problems)]


def listed(story: Story) -> set[str]:
    return {member.name for one in story.register.sync_sets for member in one.members}


@pytest.mark.parametrize("synchronous", [True, False])
def test_an_old_standby_is_reported_and_left_out_until_it_is_upgraded(synchronous: bool) -> None:
    story = Story(synchronous=synchronous)
    assert {record.release for record in published(story).values()} == {__version__}
    with old_release("n3"):
        story.until("n3 is left out", lambda: listed(story) == {"n2"}, 2.0)
        story.run(10.0)
        assert listed(story) == {"n2"} and reporting(story) == ["n1", "n2"]
        agent = story["n1"].agent
        assert agent and [r.incarnation.name for r in possible_candidates(agent.state)] == ["n2"]
        story.expect("n1 problem")
        story.acknowledges("n1")
    story.until("n3 is listed", lambda: listed(story) == {"n2", "n3"}, 5.0)
    story.well()
    assert reporting(story) == []


def test_a_new_primary_does_not_count_on_an_old_standby() -> None:
    story = Story(4)
    with old_release("n4"):
        story.until("n4 is left out", lambda: "n4" not in listed(story), 2.0)
        story["n1"].freeze()
        story.until("a new term", lambda: story.register.term == 2, 5.0)
        assert len(story.register.sync_set.members) == 1 and "n4" not in listed(story)


def test_strict_commits_wait_rather_than_rest_on_an_old_standby() -> None:
    story = Story(2, clients=False, minimum_k=1)
    with old_release("n2"):
        story.run(2.0)
        story.never_acknowledges("n1", 5.0)
    story.acknowledges("n1", within=5.0)
    story.well()


def test_the_standbys_report_an_old_primary_while_it_runs() -> None:
    story = Story()
    with old_release("n1"):
        story.until("the report", lambda: reporting(story) == ["n2", "n3"], 1.0)
        story["n1"].freeze()
        story.until("its end", lambda: reporting(story) == [], 10.0)


def test_a_member_that_adoption_has_announced_is_not_old() -> None:
    record = published(Story(clients=False))["n2"]
    assert not Record(Incarnation(name="n2", id=""), 0, record.state).is_unsupported

"""Tests in the simulator that commits wait for the standbys with the highest `sync_priority`."""

from dataclasses import replace
from typing import Any

import pytest

from pgregent.core.events import Switchover
from tests.rigs.sim.story import Story


def _tag(story: Story, member: str, **tags: Any) -> None:
    node = story[member]
    node.settings = replace(node.settings, **tags)
    assert node.agent is not None
    node.agent.state.settings = node.settings


def _sync_set_becomes(story: Story, rule: str) -> None:
    story.until(f"the sync set is {rule}", lambda: story.rule() == rule, 10.0)


def _preferring_n3(**settings: Any) -> Story:
    story = Story(**settings)
    _tag(story, "n3", sync_priority=2)
    _sync_set_becomes(story, "ANY 1 (n3)")
    return story


def test_another_standby_confirms_commits_while_the_preferred_one_is_away() -> None:
    story = _preferring_n3(minimum_k=1)
    story["n3"].kill()
    story.acknowledges("n1", within=2.0)
    _sync_set_becomes(story, "ANY 1 (n2)")
    story["n3"].start_agent()
    _sync_set_becomes(story, "ANY 1 (n3)")
    story.well()


def test_the_preferred_standby_takes_over_alone() -> None:
    story = _preferring_n3()
    story["n1"].kill()
    story["n2"].kill()
    story.primary_is("n3", within=3.0)


def test_the_other_standby_does_not_take_over_alone() -> None:
    story = _preferring_n3()
    story["n1"].kill()
    story["n3"].kill()
    story.run(20.0)
    assert story.register.term == 1


@pytest.mark.parametrize("seed", range(4))
@pytest.mark.parametrize("planned", [True, False])
def test_the_next_primary_never_acknowledges_alone(planned: bool, seed: int) -> None:
    story = _preferring_n3(seed=seed)
    story.cluster.checkpoint_seconds = (0.2, 0.2)
    agent = story["n1"].agent
    assert agent is not None
    if planned:
        agent.post(Switchover(term=1, candidate=""))
    else:
        story.isolate("n1")
    story.until("the next term begins", lambda: story.register.term == 2, 5.0)
    assert story.register.sync_set.k == 1


def test_a_standby_that_confirms_nothing_displaces_no_other() -> None:
    story = _preferring_n3()
    story.block("sql", "n1", "n3")
    story.acknowledges("n1", within=3.0)


def test_a_standby_without_the_dcs_displaces_no_other() -> None:
    story = _preferring_n3()
    story.isolate("n3", "dcs")
    _sync_set_becomes(story, "ANY 1 (n2, n3)")


def test_lower_priorities_fill_the_count() -> None:
    story = Story(5, synchronous_node_count=2)
    for name, priority in {"n3": 2, "n4": 2, "n5": 3}.items():
        _tag(story, name, sync_priority=priority)
    _sync_set_becomes(story, "ANY 2 (n3, n4, n5)")
    story.well()


def test_a_standby_that_cannot_be_promoted_displaces_no_other() -> None:
    story = _preferring_n3()
    _tag(story, "n3", nofailover=True)
    _sync_set_becomes(story, "ANY 1 (n2, n3)")


def test_a_switchover_can_go_to_the_other_standby() -> None:
    story = _preferring_n3()
    story.chapter()
    agent = story["n1"].agent
    assert agent is not None
    agent.post(Switchover(term=1, candidate="n2"))
    story.primary_is("n2", within=7.0)
    story.expect("n1 switchover", "n2 primary")
    story.well()
    assert story.rule() == "ANY 1 (n3)"

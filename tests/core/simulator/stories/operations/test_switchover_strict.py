"""Tests in the simulator that no planned change of primary makes `synchronous_mode_strict` block
commits."""

from typing import Any

import pytest

from pgregent.core.events import Leave
from pgregent.core.reasons import code_of
from tests.core.simulator.stories.failover.sites_helpers import (
    configure,
    in_sites,
    next_primary,
    state_of,
    switch_over,
)
from tests.core.simulator.stories.operations.failback_helpers import stays
from tests.rigs.sim.story import Story


def strict(layout: str, mode: str = "any", **tags: dict[str, Any]) -> Story:
    story = in_sites(layout, mode, minimum_k=1, clients=False)
    for name, own in tags.items():
        configure(story, name, **own)
    story.run(2.0)
    return story


def is_refused(story: Story) -> None:
    stays(story, 3.0)
    failure = state_of(story, "n1").operations.last.switchover_failure
    assert code_of(failure) == "would_block_commits"
    story.acknowledges("n1")


def commits_on(story: Story, name: str) -> None:
    next_primary(story, within=10.0)
    story.run(3.0)
    story.acknowledges(name)


@pytest.mark.parametrize(
    ("layout", "mode", "tags", "asked"),
    [
        ("ab", "any", {"n1": {"nosync": True}}, {}),
        ("ab", "any", {"n1": {"nostream": True}}, {"candidate": "n2"}),
        ("aab", "local_only", {}, {"site": "b"}),
        ("abb", "remote_only", {"n1": {"nosync": True}}, {}),
    ],
)
def test_a_switchover_is_refused(layout: str, mode: str, tags: Any, asked: Any) -> None:
    story = strict(layout, mode, **tags)
    switch_over(story, **asked)
    is_refused(story)


def test_the_only_remote_standby_leaves_its_cascade() -> None:
    story = strict("abb", "remote_only", n1={"replicate_from": "n3"})
    switch_over(story, candidate="n2")
    commits_on(story, "n2")
    story.run(10.0)
    story.acknowledges("n2")


@pytest.mark.parametrize(
    ("layout", "tags"),
    [
        ("ab", {}),
        ("ab", {"n1": {"replicate_from": "n2"}}),
        ("abb", {"n1": {"replicate_from": "n3"}, "n3": {"nosync": True}}),
    ],
)
def test_the_old_primary_counts_as_a_standby(layout: str, tags: Any) -> None:
    story = strict(layout, **tags)
    switch_over(story)
    commits_on(story, "n2")


def test_it_is_cancelled_if_the_needed_standby_fails_meanwhile() -> None:
    story = strict("aaa", n1={"nosync": True})
    operations = state_of(story, "n1").operations
    story["n3"].kill(silently=False)
    switch_over(story, candidate="n2")
    story.until("it begins", lambda: operations.switchover is not None, 1.0)
    is_refused(story)


def test_a_cluster_that_cannot_commit_may_switch_over() -> None:
    story = strict("aab", "local_only")
    story["n2"].kill(silently=False)
    story.run(2.0)
    switch_over(story, site="b")
    story.until("n3 is named", lambda: story.register.primary.name == "n3", 10.0)


@pytest.mark.parametrize("shuts_down", [True, False])
def test_a_candidate_that_could_commit_is_preferred(shuts_down: bool) -> None:
    story = strict("aabb", "local_only", n1={"nosync": not shuts_down}, n3={"priority": 2})
    agent = story["n1"].agent
    assert agent is not None
    if shuts_down:
        agent.post(Leave(cluster=False))
    else:
        switch_over(story)
    commits_on(story, "n3")


def test_a_failback_waits_until_its_target_could_commit() -> None:
    story = strict("ba", n1={"nosync": True})
    configure(story, failback_site="a", failback_after=1.0)
    stays(story, 5.0)
    configure(story, nosync=False)
    commits_on(story, "n2")


def after_a_shutdown_of_n1() -> Story:
    story = Story(nodes=2, minimum_k=1)
    story["n1"].leave()
    story.primary_is("n2", within=10.0)
    story.never_acknowledges("n2", 5.0)
    return story


def test_the_old_primary_replaces_a_successor_that_never_had_a_standby() -> None:
    story = after_a_shutdown_of_n1()
    story["n2"].kill(silently=True)
    story["n1"].start_agent()
    story.primary_is("n1", within=35.0)
    story["n2"].start_agent()
    story.well()
    story.acknowledges("n1")


def test_the_old_primary_becomes_its_successors_standby() -> None:
    story = after_a_shutdown_of_n1()
    story.checker.ways.clear()
    story["n1"].start_agent()
    story.well()
    assert story.register.term == 2
    assert not {"rewind", "clone"} & story.checker.ways


def test_a_successor_with_an_emptied_predecessor_commits_again() -> None:
    story = after_a_shutdown_of_n1()
    story["n1"].lose_data(state_too=True)
    story["n1"].start_agent()
    story.well()
    story.acknowledges("n2")


def test_a_successor_that_has_restarted_is_not_replaced() -> None:
    """Its clients can read commits that were never acknowledged, and that n1 lacks."""
    story = after_a_shutdown_of_n1()
    story["n2"].kill_server()
    story.until("n2 notices", lambda: not state_of(story, "n2").server.opened, 1.0)
    story.primary_is("n2", within=20.0)
    story.run(3.0)
    story["n2"].kill(silently=True)
    story["n1"].start_agent()
    story.run(35.0)
    assert story.register.primary.name == "n2"


def test_a_successor_restarts_before_it_opens() -> None:
    """It admits no reader while n1 could replace it, even if the DCS takes only one more write."""
    story = Story(nodes=2, minimum_k=1)
    story["n1"].leave()
    story.until("n2 is named", lambda: story.register.term == 2, 10.0)
    story.dcs.slow["n2"] = 0.5
    story.until("n2 is promoted", lambda: state_of(story, "n2").server.applied is not None, 5.0)
    story.isolate("n2", "dcs")
    story.dcs.full = True
    story.never_acknowledges("n2", 0.2)
    story["n2"].kill_server()
    story.run(2.0)
    assert len(story.register.sync_sets) > 1
    story.heal()
    story.dcs.full = False
    story.dcs.slow.clear()
    sync_sets = story.register.sync_sets
    story.until("the sets change", lambda: story.register.sync_sets != sync_sets, 20.0)
    story.dcs.full = True
    story.run(3.0)
    story["n2"].kill(silently=True)
    story.dcs.full = False
    story["n1"].start_agent()
    story.run(35.0)
    assert story.register.term == 2


def test_another_single_standby_has_to_confirm_a_barrier() -> None:
    story = Story(minimum_k=1)
    story.block("sql", "n1", "n3")
    story.block("sql", "n2", "n3")
    story.acknowledges("n1")
    story["n1"].leave()
    story.until("n2 is named", lambda: story.register.term == 2, 45.0)
    story.run(1.0)
    story["n2"].kill(silently=True)
    story.heal()
    story.run(35.0)
    assert story.register.term == 2

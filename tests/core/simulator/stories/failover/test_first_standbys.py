"""Tests in the simulator that a new primary does not commit alone beside a healthy standby. The
checker's invariant S13 fails a story in which it does."""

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


def _writes_everywhere(story: Story, seconds: float) -> None:
    """Commit on every server that allows it, also before the entry point routes clients there."""
    for _ in range(round(seconds / 0.01)):
        for name in story.cluster.nodes:
            story.cluster.write(name, lambda: None)
        story.run(0.01)


@pytest.mark.parametrize("seed", range(1, 7))
@pytest.mark.parametrize(("members", "count"), [(3, 1), (3, 2), (4, 3)])
@pytest.mark.parametrize("fault", ["kill_server", "freeze"])
def test_after_a_failover(members: int, count: int, fault: str, seed: int) -> None:
    story = Story(members, seed=seed, synchronous_node_count=count)
    story.checker.only_primary_fails()
    getattr(story["n1"], fault)()
    _writes_everywhere(story, 4.0)
    assert story.register.primary.name != "n1"
    story.acknowledges(story.register.primary.name)


def test_a_standby_that_votes_late_is_not_left_ahead_of_the_winner() -> None:
    story = Story(synchronous_node_count=2)
    story.checker.only_primary_fails()
    story.block("sql", "n1", "n2")
    _writes_everywhere(story, 0.2)
    assert story["n3"].disk.end > story["n2"].disk.end
    server = story["n3"].server
    assert server is not None
    server.settled = False
    story["n1"].kill()
    _writes_everywhere(story, 2.0)
    server.settled = True
    _writes_everywhere(story, 2.0)
    assert story.register.primary.name == "n3"
    story.acknowledges("n3")


def test_the_winner_fetches_the_wal_of_its_only_standby_that_may_not_be_promoted() -> None:
    story = Story(synchronous_node_count=2)
    _tag(story, "n3", nofailover=True)
    story.run(1.0)
    story.checker.only_primary_fails()
    story.block("sql", "n1", "n2")
    _writes_everywhere(story, 0.2)
    assert story["n3"].disk.end > story["n2"].disk.end
    story["n1"].kill()
    _writes_everywhere(story, 4.0)
    story.acknowledges("n2")


def test_after_a_switchover_to_the_upstream_of_the_only_other_standby() -> None:
    story = Story()
    _tag(story, "n3", replicate_from="n2")
    story.until("only n2 is synchronous", lambda: story.rule() == "ANY 1 (n2)", 10.0)
    story.checker.only_primary_fails()
    assert story["n1"].agent is not None
    story["n1"].agent.post(Switchover(term=1, candidate="n2"))
    _writes_everywhere(story, 4.0)
    story.acknowledges("n2")
    story.well()


def test_a_standby_that_never_connects_delays_commits_for_a_limited_time() -> None:
    story = Story()
    _tag(story, "n3", replicate_from="n2")
    story.until("only n2 is synchronous", lambda: story.rule() == "ANY 1 (n2)", 10.0)
    story.block("sql", "n2", "n3")
    assert story["n1"].agent is not None
    story["n1"].agent.post(Switchover(term=1, candidate="n2"))
    story.until("n2 is chosen", lambda: story.register.primary.name == "n2", 5.0)
    story["n1"].kill()
    story.primary_is("n2", within=6.0)
    story.acknowledges("n2")


def test_two_members_wait_for_nobody() -> None:
    story = Story(2)
    story["n1"].kill_server()
    story.primary_is("n2", within=1.0)


def test_a_standby_that_confirms_commits_stays_although_it_reports_its_stream_late() -> None:
    story = Story()
    _tag(story, "n3", nofailover=True)
    story.run(1.0)
    story.checker.only_primary_fails()
    story.observes("n3", upstream_timeline=0)
    story["n1"].kill_server()
    story.primary_is("n2", within=2.0)
    story["n1"].kill()
    _writes_everywhere(story, 3.0)
    assert "n3" in story.rule()

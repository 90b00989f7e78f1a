"""Tests in the simulator how long `failover --accept-loss` waits for an asynchronous primary that
has a long lease."""

import re
from dataclasses import replace

import pytest

from pgregent.core.reasons import code_of
from pgregent.member.health.lost_primary import outdated_timeout
from tests.core.simulator.stories.failover.accepted_loss_helpers import PATIENCE, ask
from tests.core.simulator.stories.failover.asynchronous_helpers import state_of
from tests.core.simulator.stories.faults.network_faults_helpers import cluster
from tests.core.simulator.stories.timing.failover_timeout_helpers import set_timeout
from tests.rigs.sim.story import Story
from tests.rigs.sim.why import ask_why

TIMEOUT = 90.0


def in_maintenance(
    seconds: float = TIMEOUT, *, members: int = 2, short_lease: bool = True
) -> Story:
    story = cluster(members, clients=members > 2)
    for node in story.cluster.nodes.values():
        node.settings = replace(node.settings, short_lease=short_lease)
    set_timeout(story, seconds)
    story.run(7.0)
    return story


@pytest.mark.parametrize("short_lease", [True, False])
def test_the_whole_lease_is_awaited_and_counted_down(short_lease: bool) -> None:
    story = in_maintenance(short_lease=short_lease)
    story["n1"].kill(silently=True)
    lost_at = story.now
    story.run(PATIENCE)
    assert ask(story, "n2") == ""
    promised: list[float] = []
    for _ in range(4):
        story.run(15.0)
        [left] = re.findall(r"(\d+) s\b", state_of(story, "n2").why)
        promised.append(story.now + int(left))
    story.until("n2 is elected", lambda: story.register.primary.name == "n2", TIMEOUT)
    assert story.now - lost_at > TIMEOUT - 0.5
    assert all(-0.5 < at - story.now < 30.0 for at in promised)


def test_the_operation_outlasts_a_long_lease() -> None:
    """The wait includes minutes for clock drift. Simulating an hour would take too long."""
    story = in_maintenance(3600.0)
    story["n1"].kill(silently=True)
    story.run(PATIENCE)
    assert ask(story, "n2") == ""
    story.run(1.0)
    operations = state_of(story, "n2").operations
    assert operations.accepted_loss is not None
    operations.accepted_loss.since -= 3600.0
    story.run(2.0)
    assert operations.accepted_loss is not None, operations.last.accepted_loss_failure


def test_a_primary_that_was_only_cut_off_has_stopped_by_then() -> None:
    """The operator was wrong. With one of two standbys, n1 commits for its whole lease."""
    story = in_maintenance(40.0, members=3)
    for kind in ("peers", "sql"):
        story.block(kind, "n1", "n2")
        story.block(kind, "n3", "n2")
    story.isolate("n1", "dcs")
    story.isolate("n3", "dcs")
    story.run(PATIENCE)
    assert ask(story, "n2") == ""
    story.until("n2 is elected", lambda: story.register.primary.name == "n2", 45.0)
    assert story.is_suspended("n1"), "two primaries acknowledge commits"


def test_a_server_that_still_responds_cancels_the_promotion() -> None:
    story = in_maintenance(20.0)
    story["n1"].freeze()
    story.run(PATIENCE)
    assert ask(story, "n2") == ""
    story.run(5.0)
    story["n1"].kill_guard()
    story["n1"].kill_agent(silently=True)
    story["n1"].thaw()
    story.run(20.0)
    assert story.register.primary.name == "n1", "a primary that responds was replaced"
    assert code_of(state_of(story, "n2").operations.last.accepted_loss_failure) == "still_running"


@pytest.mark.parametrize("short_lease", [True, False])
def test_an_automatic_election_waits_for_the_old_lease_and_says_so(short_lease: bool) -> None:
    story = in_maintenance(60.0, short_lease=short_lease)
    assert not outdated_timeout(state_of(story, "n2"))
    story["n1"].kill(silently=True)
    story.run(5.0)
    set_timeout(story, 6.0, "n2")
    story.run(50.0)
    assert story.register.term == 1
    agent = story["n2"].agent
    assert agent is not None
    reason = ask_why(agent).reason or ""
    assert (outdated := outdated_timeout(agent.state)) and outdated in reason
    story.primary_is("n2", within=8.0)

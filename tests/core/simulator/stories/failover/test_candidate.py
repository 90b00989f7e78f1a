"""Tests in the simulator which standby takes over. The one that can serve first is preferred, and
then the one with the higher priority."""

from dataclasses import replace

import pytest

from pgregent.core.events import Switchover
from pgregent.core.failover import replay_lag
from tests.rigs.sim.story import Story


def prioritize(story: Story, name: str) -> None:
    node = story[name]
    assert node.agent is not None
    node.settings = node.agent.state.settings = replace(node.settings, priority=9)


@pytest.mark.parametrize("synchronous", [True, False])
@pytest.mark.parametrize("has_more", [True, False])
def test_a_standby_with_a_replay_backlog_is_passed_over(
    monkeypatch: pytest.MonkeyPatch, synchronous: bool, has_more: bool
) -> None:
    monkeypatch.setattr(replay_lag, "BACKLOG", 500)
    story = Story(synchronous=synchronous)
    server = story["n2"].server
    assert server is not None
    server.blocked = True
    story.until("n2 is behind", lambda: story["n3"].disk.end > server.replayed + 1500, 30.0)
    story.run(0.6)
    if has_more:
        story.block("sql", "n1", "n3")
        story.acknowledges("n1")
    story["n1"].kill_server()
    story.until("another serves", lambda: story.serves("n2") or story.serves("n3"), 3.0)
    assert story.serves("n3")


@pytest.mark.parametrize("seed", range(1, 7))
def test_priority_decides_a_switchover_under_writes(seed: int) -> None:
    story = Story(seed=seed)
    story.cluster.pace = 0.1
    prioritize(story, "n3")
    story.run(1.0)
    assert story["n1"].agent is not None
    story["n1"].agent.post(Switchover(term=1))
    story.until("another serves", lambda: story.serves("n2") or story.serves("n3"), 10.0)
    assert story.serves("n3")


def test_a_priority_does_not_delay_the_switchover() -> None:
    story = Story()
    prioritize(story, "n3")
    server, agent = story["n3"].server, story["n1"].agent
    assert server is not None and agent is not None
    server.blocked = True
    agent.post(Switchover(term=1))
    story.primary_is("n2", within=10.0)
    story.silent("election")

"""Helpers that test_failover_timeout.py shares with other tests."""

from dataclasses import replace
from typing import Any

from tests.rigs.sim.story import Story
from tests.rigs.sim.timeouts import with_timeout


def set_timeout(story: Story, seconds: float, *names: str, **of_file: Any) -> None:
    for name in names or story.cluster.nodes:
        node = story[name]
        node.settings = with_timeout(replace(node.settings, lease=5.0, **of_file), seconds)
        story.checker.longest_lease = max(story.checker.longest_lease, node.settings.lease)
        if node.agent is not None:
            node.agent.state.settings = node.settings

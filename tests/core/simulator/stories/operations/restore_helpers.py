"""Helpers that test_restore.py shares with other tests."""

from typing import Any

from pgregent.core.events import CutOver
from tests.rigs.sim.restores import recovered
from tests.rigs.sim.story import Story


def prepare(
    story: Story, name: str, *, other: str = "", undo: bool = False, **more: Any
) -> CutOver:
    """Recover the first records of n1, or the data that `name` has set aside, on a new timeline."""
    register, node = story.register, story[name]
    timeline = register.newest_term + 10
    source = node.set_aside.pop() if undo else next(iter(story["n1"].set_aside), story["n1"].disk)
    log = source.log if undo else source.log[:3]
    node.prepared = recovered(log, timeline, other or source.system_id)
    after = register.restore.id if register.restore else 0
    return CutOver(
        after=after, system_id=node.prepared.system_id, timeline=timeline, is_undo=undo, **more
    )


def restore(story: Story, name: str, **options: Any) -> int:
    asked, agent = prepare(story, name, **options), story[name].agent
    assert agent is not None
    agent.post(asked)
    return asked.timeline

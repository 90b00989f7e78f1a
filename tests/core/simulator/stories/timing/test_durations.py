"""Tests in the simulator how long each fault holds up writes, with the default timers. The tests on
real servers have longer timers, and assert only the outcomes of these faults."""

from collections.abc import Callable
from itertools import pairwise

import pytest

from tests.rigs.sim.node import Node
from tests.rigs.sim.story import Story

EVERY = 0.05


def longest_write_gap(story: Story, seconds: float) -> float:
    """Write to every member for this long. Return the longest time without an acknowledgement."""
    times, end = [story.now], story.now + seconds
    while story.now < end:
        for name in story.cluster.nodes:
            story.cluster.write(name, lambda: times.append(story.now))
        story.run(EVERY)
    times.append(story.now)
    return max(later - earlier for earlier, later in pairwise(times))


@pytest.mark.parametrize(
    ("nodes", "member", "fault", "limit"),
    [
        (3, "n2", Node.kill, 0.2),
        (3, "n2", Node.kill_server, 0.2),
        (3, "n2", Node.freeze, 0.2),
        (2, "n2", Node.leave, 0.5),  # The checkpointer takes up to 0.4 s to release commits.
        (2, "n2", Node.kill, 0.5),
        (2, "n2", Node.freeze, 2.5),
        (3, "n1", Node.leave, 1.0),
        (3, "n1", Node.freeze, 2.5),
        (2, "n1", Node.kill_server, 1.0),
    ],
)
def test_the_write_gap_after_a_fault_of_a_member(
    nodes: int, member: str, fault: Callable[[Node], object], limit: float
) -> None:
    story = Story(nodes, clients=False)
    fault(story[member])
    assert longest_write_gap(story, 6.0) < limit


def test_an_outage_of_the_dcs_holds_up_no_write() -> None:
    story = Story(clients=False)
    story.dcs.away = True
    assert longest_write_gap(story, 12.0) < 0.2

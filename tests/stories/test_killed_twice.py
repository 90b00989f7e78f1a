"""A second failure, milliseconds after the first: while a standby turns to the new primary."""

import pytest

from tests.stories.story import Story


@pytest.mark.parametrize("seed", range(1, 9))
def test_the_new_primary_dies_while_the_third_member_switches_to_it(seed: int) -> None:
    """No disk is lost, and one node with every acknowledged commit survives."""
    story = Story(seed=seed)
    story.cluster.pace = 0.2
    story.run(0.3)
    story["n1"].kill_server()
    turning = lambda: any(story[n].disk.hole >= 0 for n in ("n2", "n3"))  # noqa: E731
    story.until("a standby has begun the new timeline", turning, 5.0)
    second = story.register.primary.name
    story[second].kill()
    others = {"n1", "n2", "n3"} - {second}
    story.until("another one serves", lambda: any(map(story.serves, others)), 10.0)
    story[second].start_agent()
    story.well(60.0)

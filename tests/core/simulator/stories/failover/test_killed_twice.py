"""Uses the simulator to test a second failure milliseconds after the first, while a standby is
switching to the new primary."""

import pytest

from tests.rigs.sim.story import Story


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


def test_no_standby_fetches_a_history_file_that_has_yet_to_be_corrected() -> None:
    """The first winner dies before its promotion, so the next one skips a timeline."""
    story = Story(5, synchronous_node_count=3)
    story["n1"].kill()
    story.until("an election has ended", lambda: story.register.term == 2, 3.0)
    story.cluster.primary.kill()
    story.until("the next one has ended", lambda: story.register.term == 3, 10.0)
    winner = story.cluster.primary.server
    assert winner is not None
    winner.promotion_takes = (1.0, 1.0)
    story.run(0.1)  # A standby may still be turning to the first winner.
    story.chapter()
    story.until("it is promoted", lambda: winner.is_promoted, 3.0)
    story.silent("follow")
    story.primary_is(winner.node.name, within=10.0)

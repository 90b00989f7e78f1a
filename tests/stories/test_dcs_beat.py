"""Two members beat fast in the DCS only while one may not hear the other."""

import pytest

from tests.stories.story import Story


def beats_in(story: Story, seconds: int) -> int:
    """How often n2 sees a new beat of n1 in the DCS."""
    agent, seen = story["n2"].agent, set[float]()
    assert agent is not None
    for _ in range(10 * seconds):
        story.run(0.1)
        seen.add(agent.state.peer("n1").beat_changed_at)
    return len(seen)


@pytest.mark.parametrize("synchronous", [True, False])
def test_a_primary_that_is_not_heard_beats_fast_and_stays(synchronous: bool) -> None:
    story = Story(2, synchronous=synchronous)
    assert beats_in(story, 10) <= 3
    story.isolate("n1", "peers", "sql")
    assert beats_in(story, 2) >= 4
    story.run(2.0)
    story.silent("election")


@pytest.mark.parametrize("seed", range(1, 4))
def test_a_short_stall_of_postgresql_begins_no_election(seed: int) -> None:
    story = Story(2, seed=seed)
    server, agent = story["n1"].server, story["n2"].agent
    assert server is not None and agent is not None
    server.hung = True
    story.until("n2 suspects", lambda: agent.state.suspicion is not None, 5.0)
    story.run(0.3)
    server.hung = False
    story.well()
    story.silent("election")

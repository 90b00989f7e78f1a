"""Tests the REST API's health checks while the real core fails over in the simulator. At most one
member may pass as the primary."""

from pgregent.member.api import health
from pgregent.member.api.node import Node
from tests.rigs.sim.story import Story

NAMES = ("n1", "n2", "n3")


def passes(story: Story, path: str) -> list[str]:
    """The members that answer this check with 200."""
    found: list[str] = []
    for name in NAMES:
        agent = story[name].agent
        if agent is None or story[name].frozen:
            continue
        node = Node(
            state=agent.state, scope="demo", clock=lambda: story.now, synchronous_mode="quorum"
        )
        if health.passes_check(node, path, {}):
            found.append(name)
    return found


def test_at_most_one_member_passes_the_primary_check() -> None:
    story = Story()
    assert passes(story, "/primary") == ["n1"]
    assert passes(story, "/replica") == passes(story, "/quorum") == ["n2", "n3"]
    assert passes(story, "/health") == list(NAMES)
    story["n1"].kill_server()
    seen: list[list[str]] = []

    def served_by_another() -> bool:
        now = passes(story, "/primary")
        if not seen or seen[-1] != now:
            seen.append(now)
        return bool(now) and now != ["n1"]

    story.until("another serves", served_by_another, 2.0)
    assert seen[-2:] == [[], ["n2"]]
    story.well()
    assert passes(story, "/primary") == ["n2"]
    assert passes(story, "/quorum") == ["n1", "n3"]


def test_a_frozen_primary_does_not_pass_when_it_wakes() -> None:
    """Its core has not received any event since the freeze; only the clock has advanced."""
    story = Story(lease=2.0)
    agent = story["n1"].agent
    assert agent is not None
    woken = Node(state=agent.state, scope="demo", clock=lambda: story.now)
    assert woken.serving
    story["n1"].freeze()
    story.primary_is("n2", within=3.0)
    story.run(max(0.0, woken.lease_left))
    assert woken.alive
    assert not woken.serving
    assert passes(story, "/primary") == ["n2"]

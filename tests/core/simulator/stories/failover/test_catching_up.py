"""Tests in the simulator how a voter catches up from a member that has more WAL but cannot be
elected."""

from dataclasses import replace

import pytest

from pgregent.core.errors import Unavailable
from tests.rigs.sim.port import Port
from tests.rigs.sim.story import Story
from tests.rigs.sim.world import Work


@pytest.mark.parametrize("seed", range(1, 6))
def test_a_voter_that_has_caught_up_is_past_the_fork(
    seed: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    """n3 gets unacknowledged WAL from n2. Then n4 is elected with n3's earlier vote, and with n3 in
    its sync set. n3 must not seem to have the WAL that n4 writes."""
    whole, asked = Port.catch_up, list[str]()

    def slowly(port: Port, round_: int, names: str, source: str, until: int) -> Work:
        asked.append(port.node.name)
        sealed = yield from whole(port, round_, names, source, until)
        yield 2.5  # Longer than n4 needs to reach the DCS again.
        return sealed

    monkeypatch.setattr(Port, "catch_up", slowly)
    story = Story(5, synchronous_node_count=2, seed=seed)
    story["n2"].settings = replace(story["n2"].settings, nofailover=True)
    story["n2"].kill_agent()
    story["n2"].start_agent()
    story.well()
    story.cluster.pace = 0.01
    for name in ("n5", "n3"):
        story.block("sql", "n1", name)
        story.run(0.15)
    story.block("sql", "n1", "n4")
    story.run(0.3)
    story.isolate("n4", "peers", "dcs")
    story["n1"].kill()
    story.until("n3 catches up", lambda: "n3" in asked, 10.0)
    story.run(0.2)
    story.heal()
    story.cluster.pace = 0.05
    story.primary_is("n4", within=5.0)
    story["n4"].kill()
    story["n5"].kill()
    story.run(10.0)
    story["n5"].start_agent()
    story.until("one serves", lambda: any(map(story.serves, ("n2", "n3", "n5"))), 15.0)
    story["n1"].start_agent()
    story["n4"].start_agent()
    story.well(60)


def test_a_voter_votes_again_after_a_catch_up_with_unknown_result(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """n3 gets all WAL from n2, but its agent gets no reply. Its WAL is then longer than its vote
    reported, and no disk has lost anything."""
    whole, asked = Port.catch_up, list[str]()

    def lose_reply(port: Port, round_: int, names: str, source: str, until: int) -> Work:
        asked.append(port.node.name)
        sealed = yield from whole(port, round_, names, source, until)
        if len(asked) > 1:
            return sealed
        raise Unavailable("postgres", "connection lost")

    monkeypatch.setattr(Port, "catch_up", lose_reply)
    story = Story()
    story["n2"].settings = replace(story["n2"].settings, nofailover=True)
    story["n2"].kill_agent()
    story["n2"].start_agent()
    story.well()
    story.block("sql", "n1", "n3")
    story.run(0.3)
    story["n1"].kill()
    story.primary_is("n3", within=5.0)
    assert asked[0] == "n3"
    assert "has lost WAL" not in story.cluster.transcript()

"""DCS writes: none while idle, and heartbeats only while a member cannot reach its peers."""

import pytest

from pgregent.core.events import Switchover
from pgregent.core.explain import failover_candidates
from pgregent.core.heartbeat import record_of
from tests.stories.story import Story


def beats_in(story: Story, seconds: int) -> int:
    """Return how often n2 sees a new heartbeat of n1 in the DCS."""
    agent, seen = story["n2"].agent, set[float]()
    assert agent is not None
    for _ in range(10 * seconds):
        story.run(0.1)
        seen.add(agent.state.peer("n1").beat_changed_at)
    return len(seen)


@pytest.mark.parametrize("synchronous", [True, False])
def test_a_primary_cut_off_from_its_peers_sends_fast_heartbeats_and_stays(
    synchronous: bool,
) -> None:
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


@pytest.mark.parametrize(("nodes", "synchronous"), [(2, True), (3, False), (5, True)])
def test_an_idle_cluster_writes_nothing(nodes: int, synchronous: bool) -> None:
    story = Story(nodes, clients=False, synchronous=synchronous)
    story.run(10.0)
    before = story.dcs.puts
    story.run(20.0)
    assert story.dcs.puts == before


def test_a_member_that_is_down_causes_no_writes_and_is_noticed_behind_a_firewall() -> None:
    story = Story(2, clients=False)
    story["n2"].kill()
    story.run(25.0)
    before = story.dcs.puts
    story.run(15.0)
    assert story.dcs.puts == before
    story.isolate("n1", "peers")
    story["n2"].start_agent()
    story.run(15.0)
    assert beats_in(story, 11) >= 3
    story.silent("election")


@pytest.mark.parametrize("noticed", [True, False])
def test_a_dcs_that_refuses_writes_counts_as_down(noticed: bool) -> None:
    story = Story(clients=False)
    agent, starts = story["n1"].agent, story["n1"].starts
    assert agent is not None
    story.dcs.full = True
    story.run(6.0 if noticed else 0.0)
    agent.post(Switchover(1))
    story.run(8.0)
    assert "database space exceeded" in agent.state.switchover_failure
    assert story["n1"].starts == starts and story.serves("n1")
    assert not failover_candidates(agent.state, record_of(agent.state), frozenset())
    story.dcs.full = False
    story.until("the DCS counts again", lambda: agent.state.dcs_ok, 1.5)

"""Tests in the simulator that an idle cluster writes nothing to the DCS, and that a member sends
heartbeats through the DCS only while it cannot reach its peers."""

from collections import deque

import pytest

from pgregent.core.events import Switchover
from pgregent.core.heartbeats.heartbeat import record_of
from pgregent.core.operations.accepted_loss import missing_members
from pgregent.core.reports.explain import failover_candidates
from pgregent.core.types.register import Position
from tests.rigs.sim.story import Story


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
    assert beats_in(story, 9) <= 3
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
    story.cluster.checkpoint_seconds = (0.2, 0.2)  # The DCS answers a write during the checkpoint.
    story.dcs.full = True
    story.run(6.0 if noticed else 0.0)
    agent.post(Switchover(term=1))
    story.run(8.0)
    assert "database space exceeded" in agent.state.operations.last.switchover_failure
    assert story["n1"].starts == starts and story.serves("n1")
    assert not failover_candidates(agent.state, record_of(agent.state))
    story.dcs.full = False
    story.until("the DCS counts again", lambda: agent.state.dcs.ok, 1.5)


@pytest.mark.parametrize("synchronous", [True, False])
def test_in_a_busy_cluster_only_the_primary_writes_its_key(synchronous: bool) -> None:
    story = Story(5, synchronous=synchronous)
    story.run(12.0)
    before = dict(story.dcs.members)
    story.run(20.0)
    assert [name for name, record in story.dcs.members.items() if record != before[name]] == ["n1"]


@pytest.mark.parametrize("cut_off_after", [7.0, 9.0, 11.0])
def test_wal_high_water_marks_stay_recent_when_the_primary_loses_the_dcs(
    cut_off_after: float,
) -> None:
    story = Story()
    agent, reached = story["n2"].agent, deque[Position](maxlen=53)
    assert agent is not None
    identity = agent.state.me.id
    for step in range(250):
        if step == 10 * cut_off_after:
            story.block("dcs", "n1", "dcs")
        story.run(0.1)
        reached.append(agent.state.wal.high_water[identity])
        stored = max(
            r.high_water_marks.get(identity, Position(0, 0)) for r in story.dcs.members.values()
        )
        assert len(reached) < 53 or stored >= reached[0]


def test_a_missing_standby_is_reported_with_its_high_water_mark() -> None:
    """Its own key is old, and the new agent of n2 has never heard it."""
    story = Story()
    story.run(15.0)
    end = story["n3"].disk.position
    story.run(6.0)
    for name in ("n1", "n2", "n3"):
        story[name].kill()
    story["n2"].start_agent()
    story.run(3.0)
    agent = story["n2"].agent
    assert agent is not None
    _, missing = missing_members(agent.state, story.register)
    assert missing.position is not None and missing.position >= end

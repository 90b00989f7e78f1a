"""Tests in the simulator that a removed member disappears from the sync set, the DCS, all agents
and the replication slots."""

from dataclasses import replace

from pgregent.core.events import Remove
from pgregent.core.operations.removal import removal_refusal
from pgregent.core.reasons import code_of
from tests.rigs.sim.story import Story


def ask(story: Story, name: str, of: str = "n1") -> str:
    """Ask this member's agent to take `name` out; the refusal, or empty."""
    agent = story[of].agent
    assert agent is not None
    peer = agent.state.peers.get(name)
    asked = Remove(name, peer.record.beat if peer is not None and peer.record is not None else 0)
    refusal = removal_refusal(agent.state, asked)
    agent.post(asked)
    return refusal


def known(story: Story, name: str) -> list[str]:
    """Return the places that still know this member."""
    agents = {n: node.agent for n, node in story.cluster.nodes.items()}
    found = [n for n, agent in agents.items() if agent is not None and name in agent.state.peers]
    found += ["dcs"] if name in story.dcs.members else []
    return found + (["slot"] if name in story["n1"].disk.slots else [])


def test_a_removed_member_leaves_no_trace_and_may_rejoin() -> None:
    story = Story(standby_grace=60.0)
    story["n3"].kill()
    story.run(7.0)
    assert "n3" in [m.name for m in story.register.sync_set.members], (
        "it leaves after standby_grace"
    )
    assert known(story, "n3") == ["n1", "n2", "dcs", "slot"]
    assert ask(story, "n3") == ""
    story.until("no member knows n3", lambda: not known(story, "n3"), 5.0)
    assert story.rule() == "ANY 1 (n2)"
    story["n1"].kill()
    story.primary_is("n2", within=5.0)
    story["n1"].start_agent()
    story["n3"].start_agent()
    story.well()


def test_a_member_that_shut_down_cleanly_is_removed() -> None:
    story = Story()
    story["n3"].leave()
    story.until("n3 has left", lambda: story["n3"].agent is None, 10.0)
    story.run(1.0)  # Until n1 has looked at its walsenders again.
    assert code_of(ask(story, "n3")) == "still_running"
    story.run(7.0)
    assert ask(story, "n3") == ""
    story.until("no member knows n3", lambda: not known(story, "n3"), 5.0)


def test_a_running_or_required_member_is_not_removed() -> None:
    story = Story(minimum_k=1)
    assert code_of(ask(story, "n1")) == "is_primary"
    assert code_of(ask(story, "n2")) == "still_running"
    assert code_of(ask(story, "n1", of="n2")) == "is_primary"
    assert code_of(ask(story, "n3", of="n2")) == "no_primary"
    assert code_of(ask(story, "n9")) == "unknown_member"
    story["n3"].kill()
    story["n2"].kill()
    story.run(7.0)
    assert code_of(ask(story, "n2")) == "still_needed"
    story["n2"].start_agent()
    story["n3"].start_agent()
    story.well()
    assert known(story, "n2") == ["n1", "n3", "dcs", "slot"]


def test_another_clusters_dcs_removes_no_member() -> None:
    """The primary was pointed at that DCS by accident: a member that is down keeps its slot."""
    story = Story(standby_grace=5.0)
    story["n3"].kill()
    story.until("commits do without n3", lambda: story.rule() == "ANY 1 (n2)", 20.0)
    story.dcs.misled["n1"] = replace(story.register, system_id="another")
    story.run(10.0)
    assert "n3" in story["n1"].disk.slots

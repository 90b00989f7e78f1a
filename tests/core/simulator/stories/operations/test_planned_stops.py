"""Tests in the simulator that a primary keeps reacting to faults during a planned operation, until
that operation tells PostgreSQL to stop."""

from collections.abc import Callable
from dataclasses import replace

import pytest

from pgregent.core.effects import WriteRegister
from pgregent.core.events import Leave, Restart, Switchover
from pgregent.core.failover.election import with_election
from pgregent.member.health.verdict import Condition
from tests.core.simulator.stories.failover.sites_helpers import configure, state_of
from tests.core.simulator.stories.operations.upgrade_helpers import begin
from tests.rigs.sim.story import Story
from tests.rigs.sim.why import ask_why

CHECKPOINT = 40.0


def post(story: Story, event: Leave | Restart | Switchover, name: str = "n1") -> None:
    agent = story[name].agent
    assert agent is not None
    agent.post(event)


def demote(story: Story) -> None:
    state = state_of(story, "n1")
    state.settings = replace(state.settings, is_standby_cluster=True)


OPERATIONS: dict[str, Callable[[Story], object]] = {
    "switchover": lambda story: post(story, Switchover(term=1, candidate="n2")),
    "shutdown": lambda story: post(story, Leave(cluster=False)),
    "restart": lambda story: post(story, Restart("asked")),
    "failback": lambda story: configure(story, failback_member="n2", failback_after=0.1),
    "upgrade": begin,
    "demotion": demote,
}


def during_checkpoint(story: Story, operation: str) -> Story:
    story.cluster.checkpoint_seconds = (CHECKPOINT, CHECKPOINT)
    server = story["n1"].server
    assert server is not None
    OPERATIONS[operation](story)
    story.until("the checkpoint begins", lambda: server.checkpoint_ends > story.now, 10.0)
    story.cluster.checkpoint_seconds = (0.1, 0.1)
    return story


def stays_up_until_the_checkpoint_ends(story: Story) -> None:
    server = story["n1"].server
    assert server is not None
    story.until("n1 stops", lambda: server.stopping, CHECKPOINT + 5.0)
    assert story.now >= server.checkpoint_ends


@pytest.mark.parametrize("operation", OPERATIONS)
def test_a_needed_standby_dies_during_the_checkpoint(operation: str) -> None:
    story = during_checkpoint(Story(clients=False, synchronous_node_count=2), operation)
    story["n3"].kill(silently=True)
    story.acknowledges("n1", within=3.0)
    stays_up_until_the_checkpoint_ends(story)


@pytest.mark.parametrize("operation", OPERATIONS)
def test_a_needed_standby_dies_during_before_stop(operation: str) -> None:
    story = Story(clients=False, synchronous_node_count=2, before_stop=("20", "0"))
    OPERATIONS[operation](story)
    story.until("it runs", lambda: state_of(story, "n1").scripts.current is not None, 15.0)
    story["n3"].kill(silently=True)
    story.acknowledges("n1", within=3.0)
    assert story.serves("n1")


@pytest.mark.parametrize("operation", OPERATIONS)
def test_the_primarys_disk_hangs_during_the_checkpoint(operation: str) -> None:
    story = during_checkpoint(Story(clients=False), operation)
    story["n1"].hang_disk(True)
    story.until("a standby serves", lambda: story.serves("n2") or story.serves("n3"), 10.0)


def test_a_primary_that_is_shutting_down_cancels_a_false_alarm() -> None:
    """An election would end with an immediate stop, which empties the unlogged tables."""
    story = during_checkpoint(Story(clients=False), "shutdown")
    for name in ("n2", "n3"):
        story.isolate(name, "dcs")
    story.dcs.apply(WriteRegister(story.register.seq, with_election(story.register, "an alarm")))
    story.run(3.0)
    story.heal()
    story.acknowledges("n1")
    stays_up_until_the_checkpoint_ends(story)
    story.until("a standby serves", lambda: story.serves("n2") or story.serves("n3"), 5.0)
    assert not story.register.terms[-1].by_vote


def test_a_standby_that_leaves_during_the_checkpoint_is_removed_first() -> None:
    story = during_checkpoint(Story(clients=False, synchronous_node_count=2), "shutdown")
    story.run(1.0)
    server = story["n3"].server
    assert server is not None
    story["n3"].leave()
    story.until("n3 stops", lambda: server.stopping, 4.0)
    assert story.rule() == "ANY 1 (n2)"


def test_the_set_stays_while_the_whole_cluster_stops() -> None:
    story = Story(clients=False)
    configure(story, "n1", before_stop=("10", "0"))
    for name in story.cluster.nodes:
        post(story, Leave(cluster=True), name)
    story.until("n1 has ended", lambda: story["n1"].agent is None, 15.0)
    assert story.rule() == "ANY 1 (n2, n3)"


@pytest.mark.parametrize("operation", ["switchover", "restart"])
def test_commits_wait_for_the_checkpoint_if_the_last_standby_dies(operation: str) -> None:
    """The core does its part at once. The real adapter then releases the commits with a stand-in
    for the standby. The simulator has none, as if the stand-in's login were refused."""
    story = during_checkpoint(Story(nodes=2, clients=False), operation)
    server = story["n1"].server
    assert server is not None
    story["n2"].kill()
    story.until("the names are empty", lambda: not server.names_text, 3.0)
    story.never_acknowledges("n1", 5.0)
    story.run(CHECKPOINT + 5.0)
    story.acknowledges("n1")


def test_members_that_are_all_told_to_stop_keep_their_synchronous_standbys() -> None:
    story = Story(clients=False, before_stop=("2", "0"))
    for node in story.cluster.nodes.values():
        node.leave()
    story.until("all have left", lambda: all(n.left for n in story.cluster.nodes.values()), 60.0)
    story["n2"].start_agent()
    story["n3"].start_agent()
    story.until("a standby serves", lambda: story.serves("n2") or story.serves("n3"), 25.0)


def test_why_admits_commits_that_wait_for_the_checkpoint() -> None:
    story = during_checkpoint(Story(2), "restart")
    story["n2"].kill()
    story.run(5.0)
    agent = story["n1"].agent
    assert agent is not None
    assert ask_why(agent).condition is Condition.COMMITS_BLOCKED

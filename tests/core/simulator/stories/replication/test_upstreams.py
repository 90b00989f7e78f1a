"""Uses the simulator to test cascading replication, and failures of the upstream standby."""

from dataclasses import replace

import pytest

from tests.rigs.sim.story import Story


def _relay(story: Story, member: str, source: str) -> None:
    """The member's tags name another standby."""
    node = story[member]
    node.settings = replace(node.settings, replicate_from=source)
    assert node.agent is not None
    node.agent.state.settings = node.settings


def _upstream(story: Story, member: str) -> str:
    server = story[member].server
    receiver = server.receiver if server is not None else None
    return receiver.upstream.node.name if receiver is not None else ""


def _streams_from(story: Story, member: str, source: str, within: float = 10.0) -> None:
    what = f"{member} streams from {source}"
    story.until(what, lambda: _upstream(story, member) == source, within)


def test_a_downstream_switches_to_the_primary_while_its_upstream_is_down() -> None:
    story = Story(4)
    _relay(story, "n3", "n2")
    _streams_from(story, "n3", "n2")
    story.until("n3 leaves the sync set", lambda: "n3" not in story.rule(), 3.0)
    story["n2"].kill()
    _streams_from(story, "n3", "n1")
    story["n2"].start_agent()
    _streams_from(story, "n3", "n2")
    story.well()


def test_a_downstream_is_cloned_if_its_upstream_was_promoted_manually() -> None:
    """The next primary's timeline has the same number, and PostgreSQL could not tell them apart."""
    story = Story(4)
    _relay(story, "n3", "n2")
    _streams_from(story, "n3", "n2")
    story.run(2.0)
    story["n2"].kill_agent()
    promoted = story["n2"].server
    assert promoted is not None
    promoted.by_hand = promoted.disk.foreign = True
    promoted.request_promotion()
    story.until("n3 has its timeline", lambda: story["n3"].disk.position.timeline == 2, 5.0)
    story["n3"].kill_agent()
    story.until("n4 alone is in the sync set", lambda: story.rule() == "ANY 1 (n4)", 15.0)
    story["n1"].kill()
    story.primary_is("n4", within=20.0)
    assert story.register.term == 2
    for name in ("n1", "n2", "n3"):
        story[name].start_agent()
    story.well(60)
    story.expect("n3 refused", "n3 rejoin")


def test_a_downstream_streams_from_the_primary_if_commits_need_it() -> None:
    story = Story(3, minimum_k=1)
    _relay(story, "n3", "n2")
    _streams_from(story, "n3", "n2")
    node = story["n2"]
    node.settings = replace(node.settings, nosync=True)
    assert node.agent is not None
    node.agent.state.settings = node.settings
    _streams_from(story, "n3", "n1")
    story.acknowledges("n1", within=5.0)


def test_a_downstream_has_its_plain_name_without_synchronous_replication() -> None:
    story = Story(3, synchronous=False)
    server = story["n1"].server
    assert server is not None
    assert sorted(link.label for link in server.senders) == ["n2", "n3"]
    for node in story.cluster.nodes.values():
        node.settings = replace(node.settings, synchronous=True)
        assert node.agent is not None
        node.agent.state.settings = node.settings
    story.until("commits wait", lambda: story.rule().startswith("ANY 1 (n2, n3)"), 10.0)
    labels = {node.store.incarnation.label.lower() for node in story.cluster.nodes.values()}
    assert {link.label for link in server.senders} <= labels


def test_the_member_with_the_logical_slots_wins_a_tie() -> None:
    """At another one, their consumers would miss commits."""
    story = Story(clients=False)
    story.observes("n2", lacks_slots=True)
    story.run(2.0)
    story["n1"].kill()
    story.primary_is("n3", within=3.0)


@pytest.mark.parametrize(("unreachable_for", "donor"), [(1.0, "n2"), (10.0, "n1")])
def test_a_new_member_waits_briefly_for_the_standby_tagged_clonefrom(
    unreachable_for: float, donor: str
) -> None:
    """The primary's heartbeat may arrive first, and the standby's DCS key may be outdated."""
    story = Story(clients=False)
    tagged = story["n2"]
    assert tagged.agent is not None
    tagged.settings = tagged.agent.state.settings = replace(tagged.settings, clone_source=True)
    story.observes("n2", streaming=False)
    story.run(6.0)
    story.observes("n2")
    story.block("peers", "n2", "n3")
    story.isolate("n2", "dcs")
    story["n3"].lose_data(state_too=True)
    story["n3"].start_agent()
    story.run(unreachable_for)
    story.heal()
    story.until("n3 is cloned", lambda: "; cloning from" in story.transcript(), 5.0)
    assert f"; cloning from {donor}" in story.transcript()

"""Tests in the simulator how `pgregent restore` switches a cluster to a prepared data directory,
also under faults."""

from dataclasses import replace
from typing import Any

import pytest

from pgregent.core.operations.restore import cut_over_refusal
from pgregent.core.reasons import code_of
from pgregent.core.types.observation import PgState
from tests.core.simulator.stories.operations.restore_helpers import prepare, restore
from tests.core.simulator.stories.operations.upgrade_helpers import state
from tests.rigs.sim.story import Story

MODES = [{}, {"synchronous": False}]


def ends_on(story: Story, timeline: int) -> None:
    story.until("the cut-over", lambda: story.register.term >= timeline, 5.0)
    story.well(90.0)
    for node in story.cluster.nodes.values():
        assert any(record.timeline == timeline for record in node.disk.log)


@pytest.mark.parametrize(
    ("name", "other", "settings"),
    [("n1", "", {}), ("n2", "42", {"minimum_k": 1}), ("n2", "", {"synchronous": False})],
)
def test_a_restore_its_undo_and_a_failover(name: str, other: str, settings: dict[str, Any]) -> None:
    story = Story(**settings)
    old = {n: node.disk for n, node in story.cluster.nodes.items()}
    timeline = restore(story, name, other=other)
    ends_on(story, timeline)
    assert story.register.primary.name == name
    assert all(story[n].set_aside[0] is disk for n, disk in old.items())
    story.silent("suspect", "election", "refused", "failed")
    slots = state(story, name).role.slots
    assert set(slots.members) == old.keys() - {name}, "none for itself"

    writes = old["n1"].writes()
    ends_on(story, restore(story, "n1", undo=True))
    story["n1"].kill()
    story.until("a failover", lambda: story.serves("n2") or story.serves("n3"), 30.0)
    assert writes <= story.cluster.primary.disk.writes()


@pytest.mark.parametrize("nodes", [1, 3])
def test_the_restored_member_does_not_become_its_own_peer(nodes: int) -> None:
    """Otherwise a single member waits for a standby to test its backups, and any primary waits
    for itself before it analyzes tables."""
    story = Story(nodes)
    ends_on(story, restore(story, "n1"))
    assert state(story, "n1").peers.keys() == story.cluster.nodes.keys() - {"n1"}


@pytest.mark.parametrize("settings", MODES)
@pytest.mark.parametrize("other", ["", "42"])
def test_an_unreachable_primary_is_fenced_and_cloned_on_its_return(
    other: str, settings: dict[str, Any]
) -> None:
    """The checker fails the story if n1 acknowledges a commit once n2 serves."""
    story = Story(**settings)
    old = story["n1"].disk
    story.isolate("n1")
    timeline = restore(story, "n2", other=other)
    story.primary_is("n2", 30.0)
    assert story.register.term == timeline
    story.never_acknowledges("n1", 3.0)
    story.heal()
    ends_on(story, timeline)
    assert story["n1"].set_aside[0] is old


def test_a_primary_that_is_cut_off_with_its_standby_blocks_the_restore() -> None:
    story = Story()
    story.isolate("n2", "peers", "sql")
    for name in ("n1", "n3"):
        story.isolate(name, "dcs")
    timeline = restore(story, "n2")
    story.run(40.0)
    assert story.register.term == timeline and story["n2"].server is None
    story.acknowledges("n1")
    assert "--stopped n1" in cut_over_refusal(state(story, "n2"), prepare(story, "n2"))

    story["n1"].kill(silently=True)
    timeline = restore(story, "n2", stopped=("n1",))
    story.primary_is("n2", 10.0)
    last = story.register.restore
    assert last is not None and last.old_primary.name == "n1"
    story.heal()
    story["n1"].start_agent()
    ends_on(story, timeline)


def test_old_data_is_never_elected() -> None:
    story = Story()
    story["n3"].kill()
    timeline = restore(story, "n1")
    story.until(
        "n2 streams",
        lambda: story.register.term == timeline and story.register.sync_set.k == 1,
        30.0,
    )
    for name in ("n1", "n2"):
        story[name].kill()
    story["n3"].start_agent()
    story.run(30.0)
    assert state(story, "n3").postgres.state is PgState.ABSENT and story["n3"].set_aside
    for name in ("n1", "n2"):
        story[name].start_agent()
    ends_on(story, timeline)


def test_a_cluster_without_data_is_restored() -> None:
    story = Story(clients=False)
    asked = prepare(story, "n2")
    for node in story.cluster.nodes.values():
        node.lose_data(state_too=True)
    for node in story.cluster.nodes.values():
        node.start_agent()
    story.run(10.0)
    assert story["n2"].agent is not None
    story["n2"].agent.post(asked)
    ends_on(story, asked.timeline)


@pytest.mark.parametrize("victim", ["n1", "n2", "n3"])
def test_a_kill_at_any_step_leaves_the_old_cluster_or_the_new(victim: str) -> None:
    """One story for all steps: each restore also begins where the one before has ended."""
    story, stored = Story(), set[bool]()
    for step, delay in enumerate((0.0, 0.003, 0.01, 0.03, 0.06, 0.1, 0.15, 0.2, 0.3, 0.5, 1.0)):
        before = story["n3"].disk
        timeline = restore(story, "n2", other=str(step))
        story.run(delay)
        story[victim].kill() if step % 2 else story[victim].kill_agent()
        story.run(1.0)
        story[victim].start_agent()
        story.well(90.0)
        stored.add(is_new := story.register.term >= timeline)
        assert (story.register.system_id == str(step)) == is_new
        assert any(disk is before for disk in story["n3"].set_aside) == is_new
    assert stored == ({True, False} if victim == "n2" else {True})


def test_a_restore_whose_member_is_lost_is_undone() -> None:
    story = Story()
    timeline = restore(story, "n2")
    story.until("the cut-over", lambda: story.register.term == timeline, 5.0)
    story["n2"].kill()
    story.run(10.0)
    writes = story["n1"].set_aside[0].writes()
    timeline = restore(story, "n1", undo=True)
    story.primary_is("n1", 10.0)
    story["n2"].start_agent()
    ends_on(story, timeline)
    assert writes <= story["n2"].disk.writes()


def test_a_member_of_the_new_cluster_keeps_its_data_without_the_mark() -> None:
    """As when it was added with an older release."""
    story = Story(clients=False)
    ends_on(story, restore(story, "n1"))
    for node in story.cluster.nodes.values():
        node.kill_agent()
        node.store = replace(node.store, restored=0)
        node.start_agent()
    story.well()
    assert [len(node.set_aside) for node in story.cluster.nodes.values()] == [1, 1, 1]


def test_refusals() -> None:
    story = Story(clients=False)
    asked, own = prepare(story, "n2"), state(story, "n2")
    assert not cut_over_refusal(own, asked)
    assert code_of(cut_over_refusal(own, replace(asked, timeline=1))) == "state_changed"
    assert code_of(cut_over_refusal(own, replace(asked, after=1))) == "state_changed"
    assert code_of(cut_over_refusal(own, replace(asked, stopped=("n1",)))) == "still_running"
    for change, word in (
        ({"paused": True}, "paused"),
        ({"is_standby_cluster": True}, "standby cluster"),
    ):
        assert word in cut_over_refusal(
            replace(own, settings=replace(own.settings, **change)), asked
        )
    record = own.peer("n3").record
    assert record is not None
    own.peer("n3").record = replace(record, release="", agent_pid=1)
    assert code_of(cut_over_refusal(own, asked)) == "old_release"

"""Tests in the simulator what happens after a backup was restored and promoted in a member's
data directory, or the data of all members was deleted."""

import pytest

from pgregent.core.heartbeats.heartbeat import record_of
from pgregent.core.reasons import code_of
from pgregent.core.types.durable import Stage
from pgregent.member.health.outdated_state import (
    how_to_start_anew,
    warning_of_outdated_state,
)
from pgregent.member.health.verdict import Verdict, verdict
from tests.core.simulator.stories.failover.sites_helpers import state_of
from tests.rigs.sim.fake_wal import Wal
from tests.rigs.sim.story import Story


def stop_and_restore(story: Story, name: str) -> None:
    """Stop all, and put a promoted backup into this member's directory."""
    for node in story.cluster.nodes.values():
        node.kill()
    disk = story[name].disk
    disk.log = [*disk.log[:3], Wal(2, disk.log[2].lsn + 100, None)]
    disk.histories[2], disk.control_timeline, disk.clean = True, 2, True
    disk.standby = False


def verdict_of(story: Story, name: str) -> Verdict:
    state = state_of(story, name)
    return verdict(state, record_of(state))


def restore_in_place(story: Story, *, emptied: tuple[str, ...]) -> None:
    """Stop all, put a promoted backup into n1's directory, and start all."""
    stop_and_restore(story, "n1")
    for name in emptied:
        story[name].lose_data(state_too=False)
    for node in story.cluster.nodes.values():
        node.start_agent()


def test_a_backup_becomes_primary_if_the_dcs_and_all_other_members_are_empty() -> None:
    story = Story(clients=False)
    story.dcs.forget()
    restore_in_place(story, emptied=("n2", "n3"))
    story.checker.begins_anew()
    story.primary_is("n1", within=10.0)
    story.well()
    assert story["n2"].disk.log[3].timeline == 2


def test_a_backup_waits_while_another_member_has_data() -> None:
    story = Story(clients=False)
    story.dcs.forget()
    starts = story["n1"].starts
    restore_in_place(story, emptied=("n2",))
    story.run(10.0)
    agent = story["n1"].agent
    assert agent is not None and "adopt --standalone" in agent.state.why
    assert story["n1"].starts == starts and story.dcs.register is None


def test_the_standbys_take_over_if_the_dcs_still_has_the_cluster() -> None:
    story = Story(clients=False)
    restore_in_place(story, emptied=())
    story.until("n1 is given up", lambda: story["n1"].store.stage is Stage.CLONE, 10.0)
    story.well()
    assert story.register.primary.name != "n1" and "clone" in story.checker.ways


@pytest.mark.parametrize("restored", ["n1", "n2"])
def test_no_member_advises_to_undo_a_restore(restored: str) -> None:
    story = Story(clients=False)
    story.dcs.forget()
    stop_and_restore(story, restored)
    for name in (restored, "n3"):
        story[name].start_agent()
    story.run(10.0)
    for name in (restored, "n3"):
        found = verdict_of(story, name)
        assert (code_of(found.reason or ""), found.needed) == ("restored_data", ())
        assert f"`pgregent adopt --standalone` on {restored}" in found.remedy
    assert "/state" in warning_of_outdated_state(state_of(story, restored), "/state")
    assert not warning_of_outdated_state(state_of(story, "n3"), "/state")


def test_lost_keys_alone_are_no_sign_of_a_restore_or_a_removal() -> None:
    story = Story(clients=False)
    story.dcs.forget()
    for name in ("n2", "n3", "n1"):
        story[name].kill()
    for name in ("n1", "n2"):
        story[name].start_agent()
        story.run(10.0)
        found = verdict_of(story, name)
        assert code_of(found.reason or "") == "dcs_lost"
        assert how_to_start_anew() not in found.remedy
        assert not warning_of_outdated_state(state_of(story, name), "/state")
        story[name].kill()


@pytest.mark.parametrize("are_keys_deleted", [True, False])
def test_a_new_cluster_is_advised_only_if_the_keys_are_gone_too(are_keys_deleted: bool) -> None:
    story = Story(clients=False)
    for node in story.cluster.nodes.values():
        node.kill()
        node.lose_data(state_too=False)
    if are_keys_deleted:
        story.dcs.forget()
    story["n1"].start_agent()
    story.run(10.0)
    assert (how_to_start_anew() in verdict_of(story, "n1").remedy) == are_keys_deleted

"""Tests in the simulator what happens after a backup was restored and promoted in the primary's
data directory."""

from pgregent.core.types.durable import Stage
from tests.rigs.sim.fake_wal import Wal
from tests.rigs.sim.story import Story


def restore_in_place(story: Story, *, emptied: tuple[str, ...]) -> None:
    """Stop all, put a promoted backup into n1's directory, and start all."""
    for node in story.cluster.nodes.values():
        node.kill()
    disk = story["n1"].disk
    disk.log = [*disk.log[:3], Wal(2, disk.log[2].lsn + 100, None)]
    disk.histories[2], disk.control_timeline, disk.clean = True, 2, True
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

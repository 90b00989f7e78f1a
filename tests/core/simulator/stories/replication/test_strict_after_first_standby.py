"""Tests in the simulator that only an operator's command lets a strict primary commit alone, and
only until a standby has caught up."""

from collections.abc import Callable
from dataclasses import replace

import pytest

from pgregent.core.cluster.standby_cluster import _with_promotion
from pgregent.core.events import RecreateRegister, RollBackUpgrade, StartUpgrade
from pgregent.core.failover.standby_leader import led_by
from pgregent.core.types.record import Vote
from pgregent.core.types.register import Position
from pgregent.member.health.verdict import RELEASE_COMMAND
from tests.core.simulator.stories.failover import accepted_loss_helpers
from tests.core.simulator.stories.operations import upgrade_helpers
from tests.core.simulator.stories.operations.restore_helpers import restore
from tests.core.simulator.stories.operations.upgrade_helpers import NEW, OLD
from tests.core.simulator.stories.replication.standby_cluster_helpers import A, member
from tests.rigs.sim.cluster import Cluster
from tests.rigs.sim.story import Story
from tests.rigs.sim.why import ask_why


def strict_story(*, after_first_standby: bool = True) -> Story:
    return Story(minimum_k=1, strict_after_first_standby=after_first_standby)


def lose_others(story: Story) -> None:
    story["n1"].kill()
    story["n3"].kill()
    story.run(accepted_loss_helpers.PATIENCE)


def accept_loss(story: Story) -> None:
    lose_others(story)
    assert accepted_loss_helpers.ask(story, "n2") == ""


def restore_backup(story: Story) -> None:
    lose_others(story)
    restore(story, "n2", stopped=("n1", "n3"))


def roll_back(story: Story) -> None:
    begin = StartUpgrade(seq=story.register.seq, bin_dir="/new/bin", major=NEW, kept="n2")
    upgrade_helpers.ask(story, begin)
    upgrade_helpers.reach(story, "committed")
    story.well(60.0)
    lose_others(story)
    upgrade = upgrade_helpers.stored(story)
    assert story["n2"].agent is not None
    story["n2"].agent.post(RollBackUpgrade(id=upgrade.id, bin_dir="/old/bin", major=OLD))


COMMANDS = [accept_loss, restore_backup, roll_back]


def assert_strict_again(story: Story, primary: str, standby: str) -> None:
    story[standby].start_agent()
    story.until("it has caught up", lambda: story.rule() == f"ANY 1 ({standby})", 90.0)
    story.acknowledges(primary, 5.0)
    story[standby].kill()
    story.never_acknowledges(primary, 30.0)


@pytest.mark.parametrize("command", COMMANDS)
def test_a_command_opens_one_server_until_a_standby_has_caught_up(
    command: Callable[[Story], None],
) -> None:
    story = strict_story()
    command(story)
    story.primary_is("n2", 40.0)
    story.run(30.0)
    story.acknowledges("n2")
    assert_strict_again(story, "n2", "n3")


@pytest.mark.parametrize("command", COMMANDS)
def test_strict_mode_without_the_setting_has_no_exception(command: Callable[[Story], None]) -> None:
    story = strict_story(after_first_standby=False)
    command(story)
    story.primary_is("n2", 40.0)
    story.never_acknowledges("n2", 10.0)


@pytest.mark.parametrize("fault", ["kill_agent", "kill"])
def test_the_exception_outlasts_a_crash(fault: str) -> None:
    story = strict_story()
    accept_loss(story)
    story.primary_is("n2", 40.0)
    getattr(story["n2"], fault)()
    story["n2"].start_agent()
    story.run(20.0)
    story.acknowledges("n2")
    assert_strict_again(story, "n2", "n3")


@pytest.mark.parametrize("after_first_standby", [True, False])
def test_dcs_restore_opens_a_primary_whose_standbys_are_lost(after_first_standby: bool) -> None:
    story = strict_story(after_first_standby=after_first_standby)
    for node in story.cluster.nodes.values():
        node.kill()
    story.dcs.forget()
    story["n1"].start_agent()
    story.run(10.0)
    agent = story["n1"].agent
    assert agent is not None and agent.state.register is not None and story.dcs.register is None
    agent.post(RecreateRegister(agent.state.register.seq))
    story.primary_is("n1", 40.0)
    if after_first_standby:
        story.acknowledges("n1")
        assert_strict_again(story, "n1", "n3")
    else:
        story.never_acknowledges("n1", 10.0)


def restore_dcs_on_last_standby(story: Story) -> None:
    """n3 fails first, so n2 has every commit, and an ordinary election can promote it."""
    story["n3"].kill()
    story.until("n3 no longer counts", lambda: story.rule() == "ANY 1 (n2)", 20.0)
    story.run(2.0)
    story.dcs.forget()
    story["n1"].kill(silently=True)
    story.run(10.0)
    agent = story["n2"].agent
    assert agent is not None and agent.state.register is not None and story.dcs.register is None
    agent.post(RecreateRegister(agent.state.register.seq))


@pytest.mark.parametrize("after_first_standby", [True, False])
def test_dcs_restore_opens_the_last_standby(after_first_standby: bool) -> None:
    story = strict_story(after_first_standby=after_first_standby)
    restore_dcs_on_last_standby(story)
    story.primary_is("n2", 40.0)
    if after_first_standby:
        story.acknowledges("n2")
        assert_strict_again(story, "n2", "n3")
    else:
        story.never_acknowledges("n2", 10.0)


def test_dcs_restore_does_not_cover_the_loss_of_a_primary_that_has_returned() -> None:
    story = strict_story()
    story["n3"].kill()
    story.until("n3 no longer counts", lambda: story.rule() == "ANY 1 (n2)", 20.0)
    story.run(2.0)
    story.isolate("n1")
    story.dcs.forget()
    story.run(3.0)
    agent = story["n2"].agent
    assert agent is not None and agent.state.register is not None
    agent.post(RecreateRegister(agent.state.register.seq))
    story.until("the register is back", lambda: story.dcs.register is not None, 2.0)
    restored = story.register
    story.heal()
    story.run(10.0)
    story.acknowledges("n1")
    assert story.register == restored
    story["n1"].kill()
    story.primary_is("n2", 40.0)
    story.never_acknowledges("n2", 10.0)


@pytest.mark.parametrize("after_first_standby", [True, False])
def test_a_promoted_site_opens_without_a_standby(after_first_standby: bool) -> None:
    register = led_by(A, 5, 0, "77", "")
    leader = member(register)
    leader.settings = replace(
        leader.settings, minimum_k=1, strict_after_first_standby=after_first_standby
    )
    vote = Vote(round=0, position=Position(3, 100), newest_history=3, eligible=True)
    assert _with_promotion(leader, register, vote, 3).sync_set.is_alone == after_first_standby


@pytest.mark.parametrize("restarts", [False, True])
def test_a_primary_that_loses_its_standbys_does_not_commit_alone(restarts: bool) -> None:
    story = strict_story()
    story["n2"].kill()
    story["n3"].kill()
    if restarts:
        story["n1"].kill()
        story["n1"].start_agent()
    story.run(40.0)
    story.never_acknowledges("n1", 5.0)
    agent = story["n1"].agent
    assert agent is not None and RELEASE_COMMAND in ask_why(agent).remedy


def test_an_elected_primary_does_not_commit_alone() -> None:
    story = strict_story()
    story["n3"].kill()
    story.until("n3 no longer counts", lambda: story.rule() == "ANY 1 (n2)", 20.0)
    story["n1"].kill()
    story.primary_is("n2", 40.0)
    story.never_acknowledges("n2", 30.0)


def test_a_new_cluster_waits_for_its_first_standby() -> None:
    cluster = Cluster("first member", 3, minimum_k=1, strict_after_first_standby=True)
    cluster["n1"].start_agent()
    cluster.run(20.0)
    assert cluster.dcs.register is not None and cluster.dcs.register.sync_set.strict
    cluster["n2"].start_agent()
    cluster["n3"].start_agent()
    assert not cluster.settle(30.0)
    assert not cluster.checker.violations


def test_why_names_the_release_while_the_standbys_hang() -> None:
    story = strict_story()
    for name in ("n2", "n3"):
        story[name].hang_disk(True)
    story.never_acknowledges("n1", 15.0)
    agent = story["n1"].agent
    assert agent is not None and RELEASE_COMMAND in ask_why(agent).remedy

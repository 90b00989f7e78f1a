"""Tests in the simulator that a cluster which knows that it was replaced accepts no writes."""

from dataclasses import replace

import pytest

from pgregent.core.events import Restart
from pgregent.core.operations.restart import begin_restart
from pgregent.core.state.agent import SecondSite
from pgregent.core.types.observation import PgState
from pgregent.core.types.replacement import Replacement
from tests.rigs.sim.story import Story

NAMES = ("n1", "n2", "n3")
both_modes = pytest.mark.parametrize(
    "synchronous", [True, False], ids=["synchronous", "asynchronous"]
)


def second_site(story: Story, name: str) -> SecondSite:
    agent = story[name].agent
    assert agent is not None
    return agent.state.second_site


def tell(story: Story, *names: str, is_confirmed: bool = True, is_withdrawn: bool = False) -> None:
    for name in names:
        second_site(story, name).notice = Replacement(
            system_id=story.register.system_id,
            parent=1,
            term=26,
            servers=(("b1", "5432"),),
            is_confirmed=is_confirmed,
            is_withdrawn=is_withdrawn,
        )


def has_primary(story: Story) -> bool:
    servers = (story[name].server for name in NAMES)
    return any(server is not None and server.state is PgState.PRIMARY for server in servers)


def stays_closed(story: Story, seconds: float) -> None:
    assert not story.cluster.run(seconds, lambda: has_primary(story)), story.transcript()


def closed(synchronous: bool = True) -> Story:
    story = Story(3, synchronous=synchronous)
    tell(story, *NAMES)
    story.until("the primary stops", lambda: not has_primary(story), 3.0)
    return story


@both_modes
def test_it_stays_closed_without_an_election_until_the_notice_is_withdrawn(
    synchronous: bool,
) -> None:
    story = closed(synchronous)
    stays_closed(story, 400.0)
    tell(story, *NAMES, is_withdrawn=True)
    story.primary_is("n1", 5.0)
    story.well()
    assert story.register.term == 1


def test_standbys_that_do_not_know_yet_do_not_take_over() -> None:
    story = Story(3)
    tell(story, "n1")
    story.until("the primary stops", lambda: not has_primary(story), 3.0)
    stays_closed(story, 30.0)


def test_a_member_that_does_not_know_is_not_promoted_by_voters_that_do() -> None:
    for knowing in ("n2", "n3"):
        story = Story(3)
        tell(story, knowing)
        story["n1"].kill()
        story.until("an election ends", lambda s=story: s.register.term == 2, 30.0)
        stays_closed(story, 30.0)


@both_modes
def test_the_successor_of_a_lost_primary_is_promoted_only_after_a_withdrawal(
    synchronous: bool,
) -> None:
    story = closed(synchronous)
    story["n1"].kill()
    stays_closed(story, 90.0)
    assert story.register.term == 2
    tell(story, "n2", "n3", is_withdrawn=True)
    story.primary_is(story.register.primary.name, 20.0)


@pytest.mark.parametrize("is_lost", [False, True], ids=["primary", "successor"])
def test_it_is_demoted_without_opening(is_lost: bool) -> None:
    story = closed()
    if is_lost:
        story["n1"].kill()
        stays_closed(story, 30.0)
    for name in NAMES:
        if (agent := story[name].agent) is not None:
            agent.state.settings = replace(agent.state.settings, is_standby_cluster=True)
    story.cluster.run(10.0, lambda: story.register.is_standby_cluster or has_primary(story))
    assert story.register.is_standby_cluster


def test_an_unconfirmed_notice_spares_only_a_primary_that_has_run_all_along() -> None:
    story = Story(3)
    second_site(story, "n1").was_seen_as_standby = True
    tell(story, *NAMES, is_confirmed=False)
    agent = story["n1"].agent
    assert agent is not None
    begin_restart(agent.state, Restart("a test"))
    story.run(10.0)
    story.acknowledges("n1")
    story["n1"].kill_server()
    story.until("its sessions end", lambda: not has_primary(story), 3.0)
    stays_closed(story, 30.0)


@pytest.mark.parametrize(("was_seen", "is_confirmed"), [(True, True), (False, False)])
def test_any_other_notice_stops_a_running_primary(was_seen: bool, is_confirmed: bool) -> None:
    story = Story(3)
    second_site(story, "n1").was_seen_as_standby = was_seen
    tell(story, "n1", is_confirmed=is_confirmed)
    story.until("the primary stops", lambda: not has_primary(story), 3.0)


def test_a_primary_starts_only_once_its_second_site_has_been_asked() -> None:
    story = Story(1)
    story["n1"].kill()
    story["n1"].start_agent()
    second_site(story, "n1").is_being_asked = True
    story.never_acknowledges("n1", 10.0)
    assert story["n1"].server is None
    second_site(story, "n1").is_being_asked = False
    story.primary_is("n1", 10.0)

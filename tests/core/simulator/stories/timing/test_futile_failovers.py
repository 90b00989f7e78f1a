"""Tests in the simulator that a silent primary gets the damped timeout if no successor could
commit without it."""

from collections.abc import Callable
from dataclasses import replace

import pytest

from pgregent.core.reports.tolerance import silence_timeout
from pgregent.core.types.settings import CrossSite
from tests.core.simulator.stories.failover.asynchronous_helpers import settle_on, state_of
from tests.core.simulator.stories.faults.network_faults_helpers import is_unharmed
from tests.rigs.sim.story import Story
from tests.rigs.sim.why import ask_why

DAMPED = 20.7


def pair() -> Story:
    return Story(2, minimum_k=1)


def with_n3(**tags: bool) -> Story:
    story = Story(minimum_k=1)
    node = story["n3"]
    node.settings = state_of(story, "n3").settings = replace(node.settings, **tags)
    story.run(8.0)
    return story


def with_lost_standby() -> Story:
    story = Story(minimum_k=1)
    story["n3"].kill(silently=True)
    story.run(10.0)
    return story


def with_both_standbys_in_one_site() -> Story:
    story = Story(minimum_k=1)
    for name, site in {"n1": "east", "n2": "west", "n3": "west"}.items():
        story[name].settings = replace(story[name].settings, site=site)
    settle_on(story, cross_site=CrossSite.REMOTE_ONLY)
    story.run(8.0)
    return story


FUTILE: dict[str, Callable[[], Story]] = {
    "pair": pair,
    "lost standby": with_lost_standby,
    "nosync": lambda: with_n3(nosync=True, nofailover=True),
    "remote_only": with_both_standbys_in_one_site,
}
USEFUL: dict[str, Callable[[], Story]] = {
    "pair that may commit alone": lambda: Story(2),
    "three": lambda: Story(minimum_k=1),
    "nofailover": lambda: with_n3(nofailover=True),
}


def seconds_until_replaced(story: Story) -> float:
    return story.until("n1 is replaced", lambda: story.register.term > 1, 40.0)


@pytest.mark.parametrize("seconds", [3.0, 19.0])
@pytest.mark.parametrize("fault", ["freeze", "cut"])
def test_a_strict_pair_rides_out_a_silence(fault: str, seconds: float) -> None:
    story = pair()
    server = story["n1"].server
    if fault == "freeze":
        story["n1"].freeze()
    else:
        story.isolate("n1")
    story.run(seconds)
    assert story.register.term == 1, "a successor was elected that cannot commit"
    story["n1"].thaw()
    story.heal()
    story.run(1.0)
    assert is_unharmed(story, server), story.transcript()


@pytest.mark.parametrize("layout", [*FUTILE, *USEFUL])
def test_a_silent_primary_is_replaced_when_the_members_have_said(layout: str) -> None:
    story = (FUTILE | USEFUL)[layout]()
    expected = DAMPED if layout in FUTILE else 1.0
    assert {silence_timeout(state_of(story, name)) for name in ("n1", "n2")} == {expected}
    story["n1"].freeze()
    assert expected - 0.3 < seconds_until_replaced(story) < expected + 1.0


@pytest.mark.parametrize("crash", ["kill_server", "kill"])
def test_a_crash_is_not_waited_out(crash: str) -> None:
    story = pair()
    getattr(story["n1"], crash)()
    assert seconds_until_replaced(story) < 0.6


def test_leaving_strict_mode_ends_the_wait() -> None:
    story = pair()
    story["n1"].kill(silently=True)
    story.run(5.0)
    assert story.register.term == 1
    agent = story["n2"].agent
    assert agent is not None and "synchronous_mode_strict=" in (ask_why(agent).reason or "")
    agent.state.settings = replace(agent.state.settings, minimum_k=0)
    story.primary_is("n2", within=1.0)
    story.acknowledges("n2")

"""Tests in the simulator that, with the default timeout, a synchronous primary that is cut off has
stopped answering before its successor serves."""

from dataclasses import replace

import pytest

from pgregent.member.config.dynamic import Dcs
from pgregent.member.config.schema import Pgregent
from pgregent.member.config.timers import timing_settings
from tests.core.simulator.stories.faults.network_faults_helpers import TIMERS, failover_time, sizes
from tests.rigs.sim.story import Story


def with_defaults(members: int, seed: int = 1, *, clients: bool = True) -> Story:
    timing = timing_settings(Pgregent(), Dcs(synchronous_mode="quorum"))
    timers = {key: getattr(timing, key) for key in (*TIMERS, "failover_timeout", "lease")}
    story = Story(members, seed=seed, clients=clients, **timers)
    story.run(7.0 + 0.07 * seed)
    return story


def has_stopped(story: Story) -> bool:
    return story["n1"].server is None or story.is_suspended("n1")


@sizes
@pytest.mark.parametrize("clients", [True, False])
@pytest.mark.parametrize("seed", range(1, 5))
def test_a_cut_off_primary_is_suspended_first(members: int, clients: bool, seed: int) -> None:
    story = with_defaults(members, seed, clients=clients)
    story.isolate("n1")
    assert 5.0 < failover_time(story) < 7.5
    assert has_stopped(story)


@sizes
@pytest.mark.parametrize("next_agent_after", [3.0, 25.0])
def test_so_is_one_whose_agent_restarts(members: int, next_agent_after: float) -> None:
    story = with_defaults(members)
    story["n1"].restart_agent(after=next_agent_after)
    story.run(1.0)
    story.isolate("n1")
    assert failover_time(story) < 34.0
    assert has_stopped(story)


@pytest.mark.parametrize("older", [("n2",), ("n1",), ("n1", "n2")])
def test_one_standby_with_this_default_suffices_among_three(older: tuple[str, ...]) -> None:
    """Members of release 0.7 have a timeout of 1 s, and a lease of 5 s."""
    story = with_defaults(3)
    for node in (story[name] for name in older):
        assert node.agent is not None
        node.settings = replace(node.settings, failover_timeout=0.0, lease=5.0)
        node.agent.state.settings = node.settings
    story.run(2.0)
    story.isolate("n1")
    failover_time(story)
    assert has_stopped(story)


@pytest.mark.parametrize("restarts", [False, True])
def test_a_crash_does_not_wait(restarts: bool) -> None:
    story = with_defaults(3)
    if restarts:
        story["n1"].restart_agent(after=25.0)
        story.run(2.0)
    story["n1"].kill_server()
    assert failover_time(story) < 1.0

"""Helpers that test_network_faults.py shares with other tests."""

from typing import Any

import pytest

from pgregent.member.config.dynamic import Dcs
from pgregent.member.config.schema import Pgregent
from pgregent.member.config.timers import timing_settings
from tests.rigs.sim.story import Story

sizes = pytest.mark.parametrize("members", [2, 3])
modes = pytest.mark.parametrize("mode", ["off", "on"])
TIMERS = ("synchronous", "silence_timeout", "isolation_timeout", "kill_after", "damping_period")


def cluster(
    members: int, mode: str = "off", seed: int = 1, *, clients: bool = True, **dcs: Any
) -> Story:
    timing = timing_settings(Pgregent(), Dcs(synchronous_mode=mode, **dcs))
    timers = {key: getattr(timing, key) for key in TIMERS}
    return Story(members, seed=seed, clients=clients, **timers)


def failover_time(story: Story, old: str = "n1") -> float:
    others = [name for name in story.cluster.nodes if name != old]
    return story.until("a failover", lambda: any(map(story.serves, others)), 40.0)


def is_unharmed(story: Story, server: object) -> bool:
    story.run(8.0)
    story.acknowledges("n1")
    story.well()
    return story["n1"].server is server and story.register.term == 1

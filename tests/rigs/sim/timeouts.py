"""Changes `failover_timeout` again and again while faults are injected."""

from dataclasses import replace
from random import Random

from pgregent.core.types.settings import Settings
from pgregent.member.config.dynamic import Dcs
from pgregent.member.config.schema import Pgregent
from pgregent.member.config.timers import timing_settings
from tests.rigs.sim.chaos import Chaos
from tests.rigs.sim.node import Node

CHANGE = "change the failover timeout"
_VALUES = (None, 1.0, 1.3, 2.0, 3.0, 6.0, 20.7)
_TIMERS = ("failover_timeout", "silence_timeout", "lease", "isolation_timeout", "kill_after")


def with_timeout(settings: Settings, seconds: float | None) -> Settings:
    """Return the settings of a member whose file has these timers, under this dynamic setting."""
    if seconds is None:
        return settings
    own = Pgregent.model_construct(suspect_after=settings.suspect_after, lease=settings.lease)
    timing = timing_settings(own, Dcs(failover_timeout=seconds))
    return replace(settings, **{name: getattr(timing, name) for name in _TIMERS})


class TimeoutChanges:
    """Each member learns of a change after its own delay. Some never do, as if they were cut off
    from the DCS."""

    def __init__(self, chaos: Chaos, draws: Random) -> None:
        self._chaos = chaos
        self._draws = draws
        self._of_files: dict[str, Settings] = {}
        chaos.world.call(0.0, None, self._change)

    def _change(self) -> None:
        chaos, draws = self._chaos, self._draws
        if not chaos.on:
            return
        seconds = draws.choice(_VALUES)
        chaos.world.hit(CHANGE)
        chaos.world.say("*", f"the operator sets failover_timeout to {seconds}")
        for node in chaos.nodes():
            if draws.random() < 0.85:
                chaos.world.call(draws.uniform(0.0, 0.5), None, self._learn, node, seconds)
        chaos.world.call(draws.uniform(0.5, 5.0), None, self._change)

    def _learn(self, node: Node, seconds: float | None) -> None:
        if not self._chaos.world.net.open("dcs", "dcs", node.name):
            return  # The setting comes from the DCS.
        timing = with_timeout(self._of_files.setdefault(node.name, node.settings), seconds)
        checker = self._chaos.cluster.checker
        checker.longest_lease = max(checker.longest_lease, node.settings.lease, timing.lease)
        timers = {name: getattr(timing, name) for name in _TIMERS}
        node.settings = replace(node.settings, **timers)
        if node.agent is not None:
            node.agent.state.settings = replace(node.agent.state.settings, **timers)

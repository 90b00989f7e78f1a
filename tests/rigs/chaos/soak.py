"""Looks for leaks by playing chaos rounds on one cluster for hours.

By default, no fault kills an agent or a guard, because a restart would hide a leak.
"""

import asyncio
import random
import time
from dataclasses import dataclass, field
from pathlib import Path

from pgregent.common.adapters.faults import kill_at_once
from pgregent.core.wal.timelines import MAX_TERMS
from tests.rigs.chaos import resources
from tests.rigs.chaos.cluster import ChaosCluster
from tests.rigs.chaos.rounds import REDUNDANT_WITHIN_S, Player
from tests.rigs.chaos.run import NEMESES, Run, say
from tests.rigs.chaos.settings import Settings
from tests.rigs.waiting import eventually

_KILLS = {"kill-agent", "kill-guard", "kill-node", "clock-jump", "agent-killed-at", "double-strike"}
SOAK_NEMESES = [name for name in NEMESES if name not in _KILLS]
_ROUND_EVERY_S = 45.0
_FEWEST_SAMPLES = 4
_FAILURES_IN_A_ROW = 3


@dataclass(slots=True)
class Soak(Run):
    """A run that measures resource usage after each round. It continues after a failed round,
    unless the cluster stays broken."""

    samples: list[resources.Sample] = field(default_factory=list[resources.Sample])
    _is_level: bool = False

    async def play(self, bin_dir: Path) -> None:
        cluster = ChaosCluster(bin_dir, Settings(dcs="etcd", dcs_servers=3))
        player = Player(cluster, random.Random(self.seed))
        try:
            cluster.start()
            await _fill_register(cluster)
            self._until = time.monotonic() + self.limit_s
            while not self.over() and not self._stays_broken():
                await self._round_and_sample(player)
        finally:
            player.close()
            cluster.close()
        restarts = sum(cluster.services.by_name[name].starts - 1 for name in cluster.names)
        commits = sum(played.acknowledged for played in self.played)
        say(f"{commits:,} acknowledged commits; agents restarted {restarts} times")
        self._judge()

    def _stays_broken(self) -> bool:
        last = self.played[-_FAILURES_IN_A_ROW:]
        return sum(bool(played.violations) for played in last) == _FAILURES_IN_A_ROW

    async def _round_and_sample(self, player: Player) -> None:
        until = time.monotonic() + _ROUND_EVERY_S
        await self.play_round(player)
        while time.monotonic() < until:
            player.cluster.services.look()
            await asyncio.sleep(0.5)
        try:
            self.samples.append(resources.sample(player.cluster))
        except OSError as error:
            say(f"  no sample: {error}")
        else:
            say("  " + "; ".join(f"{name}: {n:.1f}" for name, n in self.samples[-1].items()))

    def _judge(self) -> None:
        if len(self.samples) < _FEWEST_SAMPLES:
            say(f"only {len(self.samples)} samples: too short to show growth")
            return
        say(resources.table(self.samples))
        growing = resources.growing(self.samples)
        say(f"not level: {'; '.join(growing)}" if growing else "everything stays level")
        self._is_level = not growing

    def passed(self) -> bool:
        return self._is_level and not self.failures


async def _fill_register(cluster: ChaosCluster) -> None:
    """Fail over until the register holds MAX_TERMS terms, so that its growth is not taken for a
    leak.

    Random faults would take an hour for that. Failovers are used because their entries take more
    bytes than those of switchovers.
    """
    for number in range(1, MAX_TERMS + 1):
        primary = await cluster.wait_redundant(REDUNDANT_WITHIN_S)
        say(f"failover {number} of {MAX_TERMS} before the first round")
        postmaster = cluster.node(primary).postmaster
        assert postmaster is not None
        kill_at_once({postmaster, *cluster.postgres_processes(primary)})
        await _wait_replaced(cluster, primary)


async def _wait_replaced(cluster: ChaosCluster, primary: str) -> None:
    async def is_replaced() -> bool:
        return (await cluster.statuses()).primary not in (None, primary)

    await eventually(f"{primary} is replaced", is_replaced, timeout=REDUNDANT_WITHIN_S)

"""A process that runs simulated clusters, and takes commands from the benchmark through a pipe."""

import asyncio
import gc
import time
from collections.abc import Callable, Sequence
from multiprocessing.connection import Connection
from pathlib import Path
from typing import Any

import uvloop

from bench.scale.simulated_cluster import SimulatedCluster
from pgregent.core import heartbeat

START_EVERY_S = 0.37
"""Seconds between the starts of a process's clusters. This spreads their periodic requests."""
TIMEOUT_S = 30.0
LONGEST_POLL_S = 0.6
"""Longer timers are the periods and timeouts of requests to the DCS."""


class SlowClock:
    """The agents' clock, which runs `slowdown` times slower than real time."""

    def __init__(self, slowdown: int) -> None:
        self._slowdown = slowdown

    def now(self) -> float:
        return time.monotonic() / self._slowdown

    def epoch(self) -> float:
        return time.time()


class SlowLoop(uvloop.Loop):
    """An event loop on which ticks and polls take `slowdown` times as long."""

    slowdown = 1

    def call_later(self, delay: float, *args: Any, **options: Any) -> asyncio.TimerHandle:
        delay *= self.slowdown if delay < LONGEST_POLL_S else 1
        return super().call_later(delay, *args, **options)


class Fleet:
    """The clusters of one process. Each public method is a command."""

    def __init__(self, scopes: Sequence[str], clock: SlowClock) -> None:
        self._clusters = [SimulatedCluster(scope, clock) for scope in scopes]

    async def start(self, etcd_host: str, folder: Path) -> None:
        async def start_one(number: int, cluster: SimulatedCluster) -> None:
            await asyncio.sleep(START_EVERY_S * number)
            await cluster.start(etcd_host, folder)

        await asyncio.gather(*(start_one(*entry) for entry in enumerate(self._clusters)))
        await self._wait_until(lambda cluster: cluster.healthy_primary() is not None)
        # One process has the objects of many agents, so a full collection would stall them all.
        gc.freeze()

    async def write_wal(self) -> None:
        for cluster in self._clusters:
            cluster.servers.busy = True

    async def kill_primaries(self, scopes: Sequence[str]) -> list[float]:
        """Return the seconds until each of these clusters has a primary that accepts writes."""
        await self._wait_until(lambda cluster: cluster.healthy_primary() is not None)
        struck = [cluster for cluster in self._clusters if cluster.scope in scopes]
        primaries = [primary for c in struck if (primary := c.healthy_primary()) is not None]
        killed_at = time.monotonic()
        await asyncio.gather(*(primary.kill() for primary in primaries))
        await self._wait_until(lambda c: c not in struck or c.opened_at > killed_at)
        return [cluster.opened_at - killed_at for cluster in struck]

    async def with_elections(self) -> list[str]:
        """Return the clusters that have ever begun an election."""
        return [cluster.scope for cluster in self._clusters if cluster.had_election]

    async def _wait_until(self, condition: Callable[[SimulatedCluster], bool]) -> None:
        deadline = time.monotonic() + TIMEOUT_S
        while late := [cluster for cluster in self._clusters if not condition(cluster)]:
            if time.monotonic() > deadline:
                reasons = [member.agent.state.why for member in late[0].members]
                raise TimeoutError(f"{len(late)} clusters are not ready; the first one: {reasons}")
            await asyncio.sleep(0.1)


def serve(pipe: Connection, scopes: Sequence[str], slowdown: int) -> None:
    """Answer commands, as (method of Fleet, arguments), until killed or the pipe is closed."""

    async def answer() -> None:
        fleet = Fleet(scopes, SlowClock(slowdown))
        while True:
            command, arguments = await asyncio.to_thread(pipe.recv)
            pipe.send(await command(fleet, *arguments))

    # The core times the writes of members' keys, and etcd is to get them at the real rate.
    heartbeat.PUT_EVERY /= slowdown
    loop = SlowLoop()
    loop.slowdown = slowdown
    loop.run_until_complete(answer())

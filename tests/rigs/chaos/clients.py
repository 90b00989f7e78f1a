"""Runs the clients of one workload, in addition to the plain inserts of every chaos round."""

import asyncio
import random
from typing import Any

import psycopg
from psycopg import AsyncConnection

from tests.rigs.chaos.cluster import ChaosCluster
from tests.rigs.cluster.checkers import progress
from tests.rigs.cluster.workloads import WORKLOADS, Connect, Workload

NONE = "none"
_STOP_S = 30.0


async def connect(dsn: str) -> AsyncConnection[Any]:
    """Return a session in autocommit mode."""
    return await AsyncConnection.connect(dsn, autocommit=True, connect_timeout=10)


class Clients:
    """The clients of the workload `name`; the workload `none` has no clients. Each connection to an
    entry point picks HAProxy or the gate at random."""

    def __init__(self, cluster: ChaosCluster, name: str, rng: random.Random) -> None:
        self._cluster = cluster
        self._stop = asyncio.Event()
        self._task: asyncio.Task[None] | None = None
        self._workload: Workload | None = None
        if name != NONE:
            direct = {member: self._to(member) for member in cluster.names}
            read_write, read_only = self._through(False, rng), self._through(True, rng)
            self._workload = WORKLOADS[name](read_write, read_only, rng, direct)

    def _through(self, read_only: bool, rng: random.Random) -> Connect:
        entries = list(self._cluster.entries(read_only).values())
        return lambda: connect(rng.choice(entries))

    def _to(self, member: str) -> Connect:
        return lambda: connect(self._cluster.direct(member))

    async def start(self) -> None:
        """Create the workload's tables, and start the clients."""
        if self._workload is not None:
            await self._workload.setup()
            self._task = asyncio.create_task(self._workload.run(self._stop))

    async def stop(self) -> None:
        """Tell the clients to stop, and wait until they have."""
        self._stop.set()
        if self._task is not None:
            async with asyncio.timeout(_STOP_S):
                await self._task

    def progress(self, healed_at: float, within: float) -> list[str]:
        """Return a violation unless an operation was acknowledged `within` seconds of
        `healed_at`."""
        if self._workload is None:
            return []
        return progress(self._workload.acked_times, healed_at, within)

    async def finish(self) -> list[str]:
        """Check the workload's history, and return the violations. The cluster must be healthy."""
        return await self._workload.finish(self._to_primary) if self._workload else []

    async def _to_primary(self) -> AsyncConnection[Any]:
        if (primary := (await self._cluster.statuses()).primary) is None:
            raise psycopg.OperationalError("no primary is known")
        return await connect(self._cluster.direct(primary))

    @property
    def unknown(self) -> int:
        """The number of operations whose outcome the client never learned."""
        return self._workload.unknown if self._workload else 0

    @property
    def stale(self) -> int:
        """The number of reads that were stale, but no more than the lease allows."""
        return len(self._workload.stale) if self._workload else 0

    @property
    def acknowledged(self) -> int:
        """The number of operations that were acknowledged."""
        return len(self._workload.acked_times) if self._workload else 0

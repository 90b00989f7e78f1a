"""The gate process: subscribes to all agents, and routes clients by the newest register."""

import asyncio
from contextlib import suppress
from itertools import cycle

import aiohttp
import uvloop

from pgregent.adapters import http
from pgregent.adapters.entry.gate import Gate
from pgregent.adapters.peers.auth import derive_key
from pgregent.config.lockfile import hold_lock
from pgregent.messages.status import Status
from pgregent.ports.keyring import Keyring
from pgregent.up.cluster_dir import HOST, ClusterDir
from pgregent.watchers.subscriber import Subscriber

_ASK_EVERY_S = 5.0


def run_gate(cluster: ClusterDir) -> None:
    """Run until SIGTERM or SIGINT. Raises Refused."""
    lock = hold_lock(cluster.gate_lock)
    try:
        uvloop.run(_run(cluster))
    finally:
        lock.release()


async def _run(cluster: ClusterDir) -> None:
    def key() -> bytes:
        return derive_key(cluster.cluster_secret(), cluster.scope)

    gate = Gate()
    gate.suggest_hold_timeout(cluster.hold_timeout)
    agents = Subscriber(name="gate", key=Keyring(key(), key), tls=None, on_routes=gate.set_routes)
    agents.channel.set_peers(cluster.agents)
    await gate.start((HOST, cluster.entry_port), (HOST, cluster.entry_ro_port))
    try:
        await agents.run(_follow_hold_timeout(cluster, gate))
    finally:
        await gate.close()


async def _follow_hold_timeout(cluster: ClusterDir, gate: Gate) -> None:
    """Ask the agents in turn: the dynamic configuration changes how long a failover can take."""
    async with http.session(None, _ASK_EVERY_S) as session:
        for host, port in cycle(cluster.agents.values()):
            await asyncio.sleep(_ASK_EVERY_S)
            with suppress(aiohttp.ClientError, OSError, ValueError, KeyError):
                async with session.get(f"http://{host}:{port}/pgregent/status") as response:
                    status: Status = await response.json()
                    gate.suggest_hold_timeout(status["hold_timeout"])

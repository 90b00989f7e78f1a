"""The gate process: subscribes to all agents, and routes clients by the newest register."""

import uvloop

from pgregent.adapters.entry.gate import Gate
from pgregent.adapters.peers.auth import derive_key
from pgregent.config.lockfile import hold_lock
from pgregent.ports.keyring import Keyring
from pgregent.up.cluster_dir import HOST, ClusterDir
from pgregent.watchers.subscriber import Subscriber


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

    gate = Gate(hold_timeout=cluster.hold_timeout)
    agents = Subscriber("gate", Keyring(key(), key), None, gate.set_routes)
    agents.channel.set_peers(cluster.agents)
    await gate.start((HOST, cluster.entry_port), (HOST, cluster.entry_ro_port))
    try:
        await agents.run()
    finally:
        await gate.close()

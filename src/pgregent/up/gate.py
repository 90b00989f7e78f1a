"""The gate process: subscribes to all agents, and routes clients by the newest register."""

import uvloop

from pgregent.adapters.entry.gate import Gate
from pgregent.adapters.entry.route_feed import RouteFeed, stop_signal
from pgregent.adapters.peers.auth import derive_key
from pgregent.adapters.peers.channel import PeerChannel
from pgregent.ports.keyring import Keyring
from pgregent.up.cluster_dir import HOST, ClusterDir


def run_gate(cluster: ClusterDir) -> int:
    """Run until SIGTERM or SIGINT; returns the exit code."""
    return uvloop.run(_run(cluster))


async def _run(cluster: ClusterDir) -> int:
    gate = Gate(hold_timeout=cluster.hold_timeout)
    feed = RouteFeed(gate.set_routes)

    def key() -> bytes:
        return derive_key(cluster.cluster_secret(), cluster.scope)

    channel = PeerChannel("gate", Keyring(key(), key), feed.on_peer, subscriber=True)
    channel.set_peers({n.name: (HOST, n.rest_port) for n in cluster.nodes})
    stop = stop_signal()
    await gate.start((HOST, cluster.entry_port), (HOST, cluster.entry_ro_port))
    await channel.start()
    try:
        await feed.refresh_until(stop)
    finally:
        await channel.close()
        await gate.close()
    return 0

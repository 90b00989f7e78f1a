"""The HAProxy watcher: subscribes to all agents, and routes HAProxy by the newest register."""

import asyncio
import contextlib
import logging
import os
import socket
import ssl
import time
from collections.abc import Iterable

import uvloop

from pgregent.adapters.entry.haproxy import Node
from pgregent.adapters.entry.haproxy_runtime import HaproxyEntry
from pgregent.adapters.entry.route_feed import STALE_AFTER, RouteFeed, stop_signal
from pgregent.adapters.peers.channel import PeerChannel
from pgregent.core.routes import Routes
from pgregent.ports.keyring import Key
from pgregent.watchers.log import UnreachableAgents, configure_log

log = logging.getLogger("pgregent")


def run_watch(
    nodes: Iterable[Node], key: Key, runtime: str, tls: ssl.SSLContext | None = None
) -> int:
    """Run until SIGTERM or SIGINT, and return the exit code. `runtime` is the path or host:port of
    HAProxy's runtime API, and `tls` the context for agents that use TLS."""
    configure_log()
    return uvloop.run(_run(tuple(nodes), key, runtime, tls))


class _RouteUpdater:
    """Passes routes to HAProxy, and logs each change."""

    def __init__(self, entry: HaproxyEntry, nodes: Iterable[Node]) -> None:
        self._entry = entry
        self._known = {(node.host, node.port) for node in nodes}
        self._last = ""

    def set_routes(self, set_routes: Routes | None) -> None:
        self._entry.set_routes(set_routes)
        if set_routes is None:
            text = "waiting for reports from the agents; HAProxy's health checks do the routing"
        elif set_routes.primary is None:
            text = f"holding new connections: {set_routes.reason}"
        else:
            host, port = set_routes.primary
            text = f"the primary is {host}:{port} (term {set_routes.term})"
            if set_routes.primary not in self._known:
                text += ", which is in none of the configuration files; holding new connections"
        text += set_routes.lag_note if set_routes is not None else ""
        if text != self._last:
            self._last = text
            log.info("%s", text)


async def _run(nodes: tuple[Node, ...], key: Key, runtime: str, tls: ssl.SSLContext | None) -> int:
    entry = HaproxyEntry(nodes, runtime)
    updater, unreachable = _RouteUpdater(entry, nodes), UnreachableAgents()

    grace_until = time.monotonic() + STALE_AFTER

    def on_routes(routes: Routes) -> None:
        nonlocal grace_until
        reporting = feed.recent_members()
        if not reporting:
            grace_until = time.monotonic() + STALE_AFTER
        # An agent that has not reported yet may be running: do not close its server's sessions.
        early = len(reporting) < len(nodes) and time.monotonic() < grace_until
        updater.set_routes(None if early or not reporting else routes)
        unreachable.log(channel.reasons())

    feed = RouteFeed(on_routes)
    # Two subscribers with the same name would disconnect each other.
    me = f"haproxy-{socket.gethostname()}-{os.getpid()}"
    channel = PeerChannel(me, key, feed.on_peer, subscriber=True, tls=tls)
    channel.set_peers({node.name: (node.api_host, node.api_port) for node in nodes})
    stop = stop_signal()
    steering = asyncio.create_task(entry.run())
    steering.add_done_callback(lambda _: stop.set())
    await channel.start()
    try:
        await feed.refresh_until(stop)
    finally:
        await channel.close()
        steering.cancel()
        with contextlib.suppress(asyncio.CancelledError):
            await steering
        await entry.close()
    return 0

"""The HAProxy watcher: subscribes to all agents, and routes HAProxy by the newest register."""

import asyncio
import os
import socket
import ssl
import time
from collections.abc import Iterable
from pathlib import Path

import uvloop

from pgregent.common.ports.keyring import Key
from pgregent.core.codec import encode
from pgregent.core.routing.routes import Routes
from pgregent.core.timing import READ_EVERY
from pgregent.core.types.record import Diversion
from pgregent.entry.haproxy import Node
from pgregent.entry.haproxy_old_workers import OldWorkers
from pgregent.entry.haproxy_runtime import HaproxyEntry
from pgregent.entry.route_feed import STALE_AFTER
from pgregent.entry.watchers.subscriber import Subscriber, UnreachableAgents, configure_log


def run_watch(
    nodes: Iterable[Node],
    key: Key,
    runtime: str,
    tls: ssl.SSLContext | None = None,
    site: str = "",
    *,
    master: str | None = None,
) -> None:
    """Run until SIGTERM or SIGINT. `runtime` is the path or host:port of HAProxy's runtime API,
    and `tls` the context for agents that use TLS. The read-only port prefers the standbys in
    `site`. `master` is the address of the master CLI, if that is not in the default place."""
    configure_log()
    folder = Path(runtime).parent if runtime.startswith("/") else Path("/run/haproxy")
    old_workers = OldWorkers(socket=master or str(folder / "master.sock"), runtime=runtime)
    uvloop.run(_run(tuple(nodes), key, runtime, tls, site, old_workers=old_workers))


def _describe(routes: Routes | None, nodes: Iterable[Node]) -> str:
    if routes is None:
        return "waiting for reports from the agents; HAProxy's health checks do the routing"
    if routes.primary is None:
        return f"holding new connections: {routes.reason}{routes.lag_note}"
    host, port = routes.primary
    text = f"the primary is {host}:{port} (term {routes.term})"
    if routes.primary not in {(node.host, node.port) for node in nodes}:
        text += ", which is in none of the configuration files; holding new connections"
    return text + routes.lag_note


async def _report_diversions(agents: Subscriber) -> None:
    """Tell the lagging standbys if other servers get their readers; see
    core/routing/idle_readers.py."""
    while True:
        await asyncio.sleep(READ_EVERY)
        routes = agents.feed.refresh()
        records = agents.feed.records().items()
        if names := tuple(n for n, r in records if routes.diverts_from((r.host, r.port))):
            agents.channel.report(encode(Diversion(diverted_from=names)), names)


async def _run(
    nodes: tuple[Node, ...],
    key: Key,
    runtime: str,
    tls: ssl.SSLContext | None,
    site: str,
    *,
    old_workers: OldWorkers,
) -> None:
    entry = HaproxyEntry(nodes, runtime)
    unreachable = UnreachableAgents()
    grace_until = time.monotonic() + STALE_AFTER

    def on_routes(routes: Routes) -> None:
        nonlocal grace_until
        reporting = agents.feed.recent_members()
        if not reporting:
            grace_until = time.monotonic() + STALE_AFTER
        # An agent that has not reported yet may be running: do not close its server's sessions.
        early = len(reporting) < len(nodes) and time.monotonic() < grace_until
        known = None if early or not reporting else routes
        entry.set_routes(known)
        old_workers.set_states(entry.states)
        agents.log_change(_describe(known, nodes))
        unreachable.log(agents.channel.reasons())

    agents = Subscriber(
        name=f"haproxy-{socket.gethostname()}-{os.getpid()}",
        key=key,
        tls=tls,
        on_routes=on_routes,
        site=site,
    )
    agents.channel.set_peers({node.name: (node.api_host, node.api_port) for node in nodes})
    try:
        await agents.run(
            entry.run(), entry.find_lost_servers(), old_workers.run(), _report_diversions(agents)
        )
    finally:
        await entry.close()

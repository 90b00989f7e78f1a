"""The gate in a pod: finds the agents, subscribes to them, and routes by the newest register.

Pods get new addresses, and DNS may serve the old ones for 30 s. So the gate asks the agents for the
members' addresses: any one of them through their Service, and all that it is connected to. The
second way needs nothing of Kubernetes' control plane.
"""

import asyncio
import logging
import socket
import ssl
from collections.abc import Collection, Iterable, Mapping
from contextlib import closing
from functools import partial
from typing import cast

import uvloop

from pgregent.adapters import http
from pgregent.adapters.entry.gate import Gate
from pgregent.adapters.entry.route_feed import REFRESH_S
from pgregent.adapters.peers.auth import derive_key
from pgregent.adapters.peers.channel import PeerChannel
from pgregent.api.query_peers import TIMEOUT_S, get_json
from pgregent.core.codec import api_address
from pgregent.core.routing.routes import Address
from pgregent.kubernetes.credentials import AGENT_PORT, Credentials
from pgregent.messages.status import Status
from pgregent.ports.keyring import Keyring
from pgregent.watchers.subscriber import Subscriber, UnreachableAgents, configure_log

log = logging.getLogger("pgregent")

_READ_WRITE = ("*", 5432)
_READ_ONLY = ("*", 5433)
_ASK_EVERY_S = 1.0


def run_gate(release: str, credentials: Credentials, hold_timeout: float | None, site: str) -> None:
    """Run until SIGTERM or SIGINT. The read-only port prefers the standbys in `site`, if given.
    Raises Refused."""
    configure_log()
    uvloop.run(_run(release, credentials, hold_timeout, site))


async def _run(
    release: str, credentials: Credentials, hold_timeout: float | None, site: str
) -> None:
    gate = Gate(hold_timeout=hold_timeout)
    tls = credentials.tls()

    def key() -> bytes:
        return derive_key(credentials.secret(), release)

    async def open_ports() -> None:
        # The open port makes the pod ready: a gate that reaches no agent must not get clients.
        while not agents.feed.recent_members():  # noqa: ASYNC110
            await asyncio.sleep(REFRESH_S)
        await gate.start(_READ_WRITE, _READ_ONLY)

    name = f"gate-{socket.gethostname()}"
    agents = Subscriber(
        name=name, key=Keyring(key(), key), tls=tls, on_routes=gate.set_routes, site=site
    )
    # The pod's probes connect here. With so short a queue, they fail if this process hangs.
    send_roots = partial(_send_roots, credentials)
    roots = await asyncio.start_server(send_roots, port=AGENT_PORT, backlog=1)
    try:
        await agents.run(_follow_members(release, agents.channel, tls, gate), open_ports())
    finally:
        roots.close()
        await gate.close()


def _send_roots(
    credentials: Credentials, _: asyncio.StreamReader, writer: asyncio.StreamWriter
) -> None:
    """Show which CAs this gate trusts. The update Job waits for that before it uses a new one."""
    with closing(writer):
        writer.write((credentials.directory / "ca.crt").read_bytes())


async def _follow_members(
    release: str, channel: PeerChannel, tls: ssl.SSLContext, gate: Gate
) -> None:
    """Keep the channel's addresses and the gate's hold timeout current, until cancelled."""
    service = f"{release}-agents"
    unreachable = UnreachableAgents()
    known: dict[str, Address] = {}
    log.info("waiting for an agent behind the Service %s", service)
    async with http.session(tls, TIMEOUT_S) as session:
        while True:
            asked = [(service, AGENT_PORT)]
            missing = channel.reasons()
            unreachable.log(missing)
            if missing:
                asked += (address for name, address in known.items() if name not in missing)
            urls = (f"https://{host}:{port}/pgregent/status" for host, port in asked)
            documents = await asyncio.gather(*(get_json(session, url) for url in urls))
            answers = cast(list[Status], documents)
            if statuses := [answer for answer in answers if answer.get("scope") == release]:
                known = merge_addresses(known, channel.reasons(), statuses)
                channel.set_peers(known)
                seconds = cast(object, statuses[0].get("hold_timeout"))
                if isinstance(seconds, int | float):
                    gate.suggest_hold_timeout(seconds)
            await asyncio.sleep(_ASK_EVERY_S / 2 if missing else _ASK_EVERY_S)


def merge_addresses(
    known: Mapping[str, Address], missing: Collection[str], statuses: Iterable[Status]
) -> dict[str, Address]:
    """Return the agents' addresses. A connected agent keeps its address. Each `missing` or new one
    gets that of its latest heartbeat in `statuses`, and is dropped if they do not list it."""
    members = sorted((m for s in statuses for m in s["members"]), key=lambda m: m["beat"])
    listed = {m["name"]: address for m in members if (address := api_address(m["api_url"]))}
    return listed | {name: address for name, address in known.items() if name not in missing}

"""The peer channel: one authenticated WebSocket per pair of agents, on the agent's HTTP port.

The agent whose name sorts first connects (dials). A gate or watcher joins as a subscriber: it
dials every agent, and does not count as a peer. Subscribers send only poolers' reports and
agents' introductions.
"""

import ssl
from collections.abc import Collection, Mapping

from aiohttp import web

from pgregent.common.adapters import round_trips
from pgregent.common.adapters.peers import auth
from pgregent.common.adapters.peers.accepting import Acceptor
from pgregent.common.adapters.peers.auth import Role
from pgregent.common.adapters.peers.dialing import Dialer
from pgregent.common.adapters.peers.links import Links
from pgregent.common.adapters.peers.own_end import OwnEnd
from pgregent.common.adapters.peers.websocket import MAX_FRAME_BYTES, PATH
from pgregent.common.ports.keyring import Key
from pgregent.common.ports.peers import Evidence, OnEvent
from pgregent.core.errors import Bug

MAX_PAYLOAD_BYTES = MAX_FRAME_BYTES - auth.MAC_BYTES
"""The largest payload that fits into one frame with its signature."""


class PeerChannel:
    """Implements ports.peers.Peers for the agent or subscriber named `me`. `key` comes from
    auth.derive_key. With `tls`, it dials agents whose ports use TLS."""

    def __init__(
        self,
        me: str,
        key: Key,
        on_event: OnEvent,
        *,
        subscriber: bool = False,
        tls: ssl.SSLContext | None = None,
    ) -> None:
        role = Role.SUBSCRIBER if subscriber else Role.PEER
        self._own = OwnEnd(name=me, role=role, key=key)
        self._links = Links(self._own, on_event)
        self._dialer = Dialer(self._own, self._links, tls)
        self._acceptor = Acceptor(self._own, self._links)

    def routes(self) -> list[web.RouteDef]:
        """Return the routes that the agent's web server needs for the channel."""
        return [web.get(PATH, self._acceptor.accept)]

    def publish(self, payload: bytes, skipped: Collection[str] = ()) -> None:
        """Send the payload to all connections except those of the `skipped` peers, and to later
        ones. Raises Bug if it is too large."""
        if self._own.role is Role.SUBSCRIBER:
            raise Bug("a subscriber of the peer channel does not publish")
        if len(payload) > MAX_PAYLOAD_BYTES:
            raise Bug(f"a payload of {len(payload)} bytes; at most {MAX_PAYLOAD_BYTES} fit")
        self._links.publish(payload, skipped)

    def report(self, payload: bytes, to: Collection[str]) -> None:
        """Send a subscriber's payload to those of these agents that are connected now."""
        self._links.report(payload, to)

    def set_peers(self, peers: Mapping[str, tuple[str, int]]) -> None:
        """Replace the members' hosts and ports. An entry for this agent itself is ignored."""
        before = self._own.peers
        self._own.peers = {n: a for n, a in peers.items() if n != self._own.name}
        for name in before.keys() - self._own.peers.keys():
            self._dialer.drop(name, f"{name} is no longer a member")
            self._dialer.forget(name)
            self._links.forget(name)
            if self._own.role is Role.PEER:
                round_trips.forget(name)
        for name in before.keys() & self._own.peers.keys():
            if self._own.dials(name) and before[name] != self._own.peers[name]:
                self._dialer.drop(name, f"the address of {name} changed")
        self._dialer.dial_peers()

    def reasons(self) -> Mapping[str, str]:
        """Return a sentence for each peer that is not connected, which says why."""
        absent = [n for n in self._own.peers if self._links.of_peer(n) is None]
        return {name: self._why_absent(name) for name in absent}

    async def start(self) -> None:
        """Begin to dial and to accept connections."""
        self._dialer.start()
        self._own.is_open = True

    async def close(self) -> None:
        """Say goodbye to every peer and free everything, within about a second."""
        if not self._own.is_open:
            return
        self._own.is_open = False
        links = list(self._links)
        for link in links:
            self._links.end(link, Evidence.LOCAL, f"{self._own.name} is stopping")
        self._acceptor.abort_handshakes()
        await self._dialer.close([link.task for link in links if link.task])

    def _why_absent(self, name: str) -> str:
        """Say why a peer is not connected."""
        known = self._links.why_absent.get(name)
        if self._own.dials(name):
            return known or f"{name} has not been reached yet"
        sentence = known or f"{name} has not connected to {self._own.name} yet"
        refusal = self._acceptor.last_refusal
        return f"{sentence} ({refusal})" if refusal else sentence

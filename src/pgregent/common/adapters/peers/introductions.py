"""Tells silent members this agent's address while the DCS cannot.

Only one agent of a pair dials, and the other accepts only members that it knows. If one of them
has moved or has no saved addresses, they would not meet. So an agent also connects as a subscriber,
which needs nothing but the members' key.
"""

import ssl
from collections.abc import Mapping

from pgregent.common.adapters.peers.channel import PeerChannel
from pgregent.common.ports.keyring import Key
from pgregent.common.ports.peers import Introduction
from pgregent.core.codec import encode


class Introducer:
    """See ports.peers.Introductions. It sends only between `start` and `close`."""

    def __init__(self, own: Introduction, key: Key, tls: ssl.SSLContext | None) -> None:
        self._payload = encode(own)
        name = f"agent {own.member}"
        self._channel = PeerChannel(name, key, lambda _: None, subscriber=True, tls=tls)

    async def start(self) -> None:
        await self._channel.start()

    async def close(self) -> None:
        await self._channel.close()

    def send_to(self, members: Mapping[str, tuple[str, int]]) -> None:
        self._channel.set_peers(members)
        self._channel.report(self._payload, members)

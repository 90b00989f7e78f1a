"""Helpers that test_peers.py shares with other tests."""

import os
import time
from pathlib import Path

from aiohttp import web

from pgregent.common.adapters.peers import auth
from pgregent.common.adapters.peers.channel import PeerChannel
from pgregent.common.ports.keyring import Key
from pgregent.common.ports.peers import Evidence, PeerClosed, PeerConnected, PeerEvent, PeerMessage

KEY = auth.derive_key("a secret of the tests", "demo")


class Node:
    """A channel with the HTTP server that it is mounted on, and the events that it reported."""

    def __init__(self, name: str, key: Key = KEY, *, subscriber: bool = False) -> None:
        self.name = name
        self.events: list[PeerEvent] = []
        self.times: list[float] = []
        self.channel = PeerChannel(name, key, self._on_event, subscriber=subscriber)
        self.runner: web.AppRunner | None = None
        self.port = 0

    def _on_event(self, event: PeerEvent) -> None:
        self.events.append(event)
        self.times.append(time.monotonic())

    async def start(self, port: int = 0, host: str = "127.0.0.1") -> Node:
        app = web.Application()
        app.add_routes(self.channel.routes())
        self.runner = web.AppRunner(app, access_log=None, shutdown_timeout=1)
        await self.runner.setup()
        site = web.TCPSite(self.runner, host, port)
        await site.start()
        self.port = self.runner.addresses[0][1]
        await self.channel.start()
        return self

    def know(self, **ports: int) -> None:
        self.channel.set_peers({name: ("127.0.0.1", port) for name, port in ports.items()})

    async def stop(self) -> None:
        await self.channel.close()
        if self.runner:
            await self.runner.cleanup()

    def payloads(self, name: str) -> list[bytes]:
        return [e.payload for e in self.events if isinstance(e, PeerMessage) and e.name == name]

    def turns(self) -> list[PeerEvent]:
        """Return the events without the messages."""
        return [e for e in self.events if not isinstance(e, PeerMessage)]

    def closed(self) -> list[tuple[str, Evidence]]:
        return [(e.name, e.evidence) for e in self.events if isinstance(e, PeerClosed)]

    def connected(self, name: str) -> bool:
        turns = [e for e in self.turns() if e.name == name]
        return bool(turns) and isinstance(turns[-1], PeerConnected)


def open_sockets() -> int:
    links = (Path("/proc/self/fd") / name for name in os.listdir("/proc/self/fd"))
    return sum(link.is_symlink() and "socket:" in os.readlink(link) for link in links)

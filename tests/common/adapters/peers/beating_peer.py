"""Runs an agent's peer channel in a separate process, also on the source of an earlier release.

Call it as `beating_peer.py NAME HOST PORT PEER=HOST:PORT...`. It publishes its clock ten times a
second, and prints a line for each event with the time, the peer, and the payload or the evidence.
"""

import asyncio
import os
import sys
import time

from aiohttp import web

from pgregent.common.adapters.peers.channel import PeerChannel
from pgregent.common.ports.peers import PeerClosed, PeerEvent, PeerMessage

KEY = bytes(32)


def tell(event: PeerEvent) -> None:
    if isinstance(event, PeerMessage):
        what = event.payload.decode()
    elif isinstance(event, PeerClosed):
        what = event.evidence.name
    else:
        return
    # In one write, so that a kill leaves no part of a line.
    os.write(1, f"{time.monotonic()} {event.name} {what}\n".encode())


async def main(name: str, host: str, port: str, *peers: str) -> None:
    channel = PeerChannel(name, KEY, tell, subscriber=name == "gate")
    app = web.Application()
    app.add_routes(channel.routes())
    runner = web.AppRunner(app, access_log=None)
    await runner.setup()
    await web.TCPSite(runner, host, int(port)).start()
    parts = (peer.replace("=", ":").split(":") for peer in peers)
    channel.set_peers({peer: (address, int(number)) for peer, address, number in parts})
    await channel.start()
    while True:
        if name != "gate":
            channel.publish(str(time.monotonic()).encode())
        await asyncio.sleep(0.1)


if __name__ == "__main__":
    asyncio.run(main(*sys.argv[1:]))

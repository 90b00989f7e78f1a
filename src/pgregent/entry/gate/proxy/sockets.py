"""TCP sockets of the gate: listen, accept, and detect dead peers."""

import asyncio
import resource
import socket
import sys
from collections.abc import Collection
from contextlib import suppress

from pgregent.core.errors import Refused
from pgregent.core.routing.routes import Address

_BACKLOG = 1024
_TCP_INFO_BYTES = 60


def peer_is_dead(sock: socket.socket, after_seconds: float) -> bool:
    """Whether the peer has left repeated data or window probes unanswered for `after_seconds`."""
    try:
        info = sock.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, _TCP_INFO_BYTES)
    except OSError:
        return False
    retransmits = info[2]
    probes = info[3]
    silent_ms = int.from_bytes(info[56:60], sys.byteorder)
    return max(retransmits, probes) >= 3 and silent_ms >= after_seconds * 1000


def raise_descriptor_limit() -> int:
    """Raise the soft limit of open files to the hard one; returns it."""
    _, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (hard, hard))
    return hard if hard != resource.RLIM_INFINITY else sys.maxsize


def listen_addresses(address: Address) -> list[Address]:
    """Return both loopback addresses for `localhost`: some drivers try only one of them."""
    host, port = address
    if host != "localhost":
        return [address]
    try:
        with socket.socket(socket.AF_INET6) as sock:
            sock.bind(("::1", 0))
    except OSError:
        return [("127.0.0.1", port)]
    return [("127.0.0.1", port), ("::1", port)]


async def listen(address: Address, inherited: Collection[socket.socket] = ()) -> socket.socket:
    """Open a non-blocking listener, unless one of `inherited` has that address. Host "" or "*" is
    every IPv4 interface. Raises Refused."""
    host, port = address
    try:
        infos = await asyncio.get_running_loop().getaddrinfo(
            "0.0.0.0" if host in ("", "*") else host, port, type=socket.SOCK_STREAM
        )
        family, _, _, _, sockaddr = infos[0]
        same = (one for one in inherited if one.getsockname()[:2] == sockaddr[:2])
        listener = next(same, None) or socket.create_server(
            sockaddr, family=family, backlog=_BACKLOG
        )
    except (OSError, UnicodeError, OverflowError) as error:
        raise Refused(
            f"the entry point could not listen on {host}:{port}: {error}; choose a free port and "
            "an address of this machine, or stop the process that uses the port",
            "cannot_listen",
        ) from error
    listener.setblocking(False)
    return listener


async def accept(listener: socket.socket) -> socket.socket:
    """Accept a connection. Unlike the event loop's own method, this loses none if it is cancelled.
    Raises OSError."""
    loop = asyncio.get_running_loop()
    while True:
        # Waiting first gives the other tasks a turn, also in a flood of connections.
        readable = asyncio.Event()
        loop.add_reader(listener, readable.set)
        try:
            await readable.wait()
        finally:
            loop.remove_reader(listener)
        with suppress(BlockingIOError):
            sock, _ = listener.accept()
            sock.setblocking(False)
            return sock

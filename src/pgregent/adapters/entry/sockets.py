"""TCP sockets of the gate: listen, connect, set options, and detect dead peers."""

import asyncio
import errno
import resource
import socket
import sys
from collections.abc import Collection
from contextlib import suppress

from pgregent.adapters import dns
from pgregent.core.errors import Refused
from pgregent.core.routing.routes import Address

_KEEPALIVE_IDLE_SECONDS = 10
_KEEPALIVE_INTERVAL_SECONDS = 5
_KEEPALIVE_COUNT = 3
_BACKLOG = 1024
_TCP_INFO_BYTES = 60


def tune(sock: socket.socket) -> None:
    """Set TCP_NODELAY, and keepalives that detect a vanished idle peer within 25 s.

    TCP_USER_TIMEOUT is not used: it also ends a connection whose live peer reads nothing for that
    long (a paused cursor, a COPY that waits for a lock). `peer_is_dead` distinguishes the two.
    """
    sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    sock.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
    sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPIDLE, _KEEPALIVE_IDLE_SECONDS)
    sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPINTVL, _KEEPALIVE_INTERVAL_SECONDS)
    sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPCNT, _KEEPALIVE_COUNT)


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
    """Unlike the event loop's own method, this loses no connection if it is cancelled. Raises
    OSError."""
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


async def dial(address: Address, timeout: float) -> socket.socket:
    """Return a connected, non-blocking socket; each of the host's addresses gets `timeout` seconds.
    Raises OSError."""
    host, port = address
    *others, last = await dns.addresses(host)
    for one in others:
        with suppress(OSError):
            return await _open((one, port), timeout)
    return await _open((last, port), timeout)


async def ping(address: Address, connect_timeout: float) -> None:
    """Return when the server has closed an empty connection, which PostgreSQL does not log. The
    kernel of a frozen server would only accept it. Raises OSError."""
    with await dial(address, connect_timeout) as sock:
        sock.shutdown(socket.SHUT_WR)
        await asyncio.get_running_loop().sock_recv(sock, 1)


async def wait_for_response(address: Address, pause: float) -> None:
    """Return when the server has answered or refused a `ping`. Tries again every `pause`."""
    while True:
        try:
            await ping(address, pause)
        except ConnectionError:
            return
        except TimeoutError:
            continue
        except OSError:
            await asyncio.sleep(pause)
        else:
            return


async def _open(address: Address, timeout: float) -> socket.socket:
    sock = socket.socket(dns.family(address[0]), socket.SOCK_STREAM | socket.SOCK_NONBLOCK)
    try:
        tune(sock)
        async with asyncio.timeout(timeout):
            await asyncio.get_running_loop().sock_connect(sock, address)
    except TimeoutError:
        sock.close()
        raise OSError(errno.ETIMEDOUT, f"no connection within {timeout:g} s") from None
    except BaseException:
        sock.close()
        raise
    return sock

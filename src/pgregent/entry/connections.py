"""Opens TCP connections to the members' servers, and finds out whether those respond."""

import asyncio
import errno
import math
import socket
from contextlib import suppress

from pgregent.common.adapters import dns
from pgregent.core.routing.routes import Address

_KEEPALIVE_IDLE_SECONDS = 10
_KEEPALIVE_INTERVAL_SECONDS = 5
_KEEPALIVE_COUNT = 3
_KEEPALIVE_COUNT_MAX = 127
"""The most that Linux accepts."""


def tune(sock: socket.socket) -> None:
    """Set TCP_NODELAY, and keepalives that detect a vanished idle peer within 25 s.

    TCP_USER_TIMEOUT is not used: it also ends a connection whose live peer reads nothing for that
    long (a paused cursor, a COPY that waits for a lock). The gate's `peer_is_dead` tells the two
    apart.
    """
    sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    sock.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
    sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPIDLE, _KEEPALIVE_IDLE_SECONDS)
    sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPINTVL, _KEEPALIVE_INTERVAL_SECONDS)
    sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPCNT, _KEEPALIVE_COUNT)


def keepalive_count(silence: float) -> int:
    """Return how many keepalives must go unanswered, so that an idle connection outlasts `silence`
    seconds in which the peer's whole host is frozen. Its kernel answers nothing meanwhile, and the
    first keepalive may be due at once."""
    count = math.ceil(silence / _KEEPALIVE_INTERVAL_SECONDS) + 1
    return min(max(count, _KEEPALIVE_COUNT), _KEEPALIVE_COUNT_MAX)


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

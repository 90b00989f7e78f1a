"""Reserves free TCP ports for the servers of tests."""

import fcntl
import os
import random
import socket
import tempfile
from functools import cache

SERVERS = (*range(11_000, 20_000), *range(61_000, 65_000))
"""The ports to choose from. They exclude those that Linux gives to clients, and those from which
`pgregent up` picks. Neither knows the reservations, so either could take a port before its server
does."""
_taken: set[int] = set()


def free_ports(count: int) -> list[int]:
    """Return `count` ports that are free for IPv4 and IPv6. Each stays reserved until this process
    ends, so no other test takes it while its server is down."""
    found: list[int] = []
    chance = random.SystemRandom()
    while len(found) < count:
        port = chance.choice(SERVERS)
        if port not in _taken and _reserve(port) and _is_free(port):
            _taken.add(port)
            found.append(port)
    return found


def free_port() -> int:
    return free_ports(1)[0]


@cache
def _reservations() -> int:
    """Open the empty file that this user's processes share. A lock on byte N reserves port N."""
    path = os.path.join(tempfile.gettempdir(), f"pgregent-test-ports-{os.geteuid()}")
    return os.open(path, os.O_RDWR | os.O_CREAT | os.O_NOFOLLOW, 0o600)


def _reserve(port: int) -> bool:
    descriptor = _reservations()
    try:
        fcntl.lockf(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB, 1, port)
    except BlockingIOError:
        return False
    return True


def _is_free(port: int) -> bool:
    dual = socket.has_dualstack_ipv6()
    family = socket.AF_INET6 if dual else socket.AF_INET
    try:
        with socket.create_server(("", port), family=family, dualstack_ipv6=dual):
            return True
    except OSError:
        return False

"""Reserves free TCP ports for the servers of tests."""

import fcntl
import os
import random
import socket
import struct
import tempfile
from functools import cache
from pathlib import Path

SERVERS = (*range(11_000, 20_000), *range(61_000, 65_000))
"""The ports to choose from. They exclude those that Linux gives to clients, and those from which
`pgregent up` picks. Neither knows the reservations, so either could take a port before its server
does."""
SOCKET_DIRECTORIES = (Path("/var/run/postgresql"), Path("/tmp"))
"""Where Debian's PostgreSQL and the other builds put their Unix sockets by default."""
_RESERVATIONS = Path(tempfile.gettempdir(), f"pgregent-test-ports-{os.geteuid()}")
"""It is named at import, because the first test that takes a port may pretend to be root."""
_taken: set[int] = set()


def free_ports(count: int) -> list[int]:
    """Return `count` ports that are free for IPv4 and IPv6. Each stays reserved until this process
    ends, so no other test takes it while its server is down."""
    found: list[int] = []
    chance = random.SystemRandom()
    while len(found) < count:
        port = chance.choice(SERVERS)
        if port not in _taken and _reserve(port) and _is_free(port) and _free_socket(port):
            _taken.add(port)
            found.append(port)
    return found


def free_port() -> int:
    return free_ports(1)[0]


@cache
def _reservations() -> int:
    """Open the empty file that this user's processes share. A lock on byte N reserves port N."""
    return os.open(_RESERVATIONS, os.O_RDWR | os.O_CREAT | os.O_NOFOLLOW, 0o600)


def _reserve(port: int) -> bool:
    """Take a lock of the open file. One of the process would end when any other descriptor of that
    file is closed."""
    lock = struct.pack("hhqqi4x", fcntl.F_WRLCK, os.SEEK_SET, port, 1, 0)
    try:
        fcntl.fcntl(_reservations(), fcntl.F_OFD_SETLK, lock)
    except BlockingIOError:
        return False
    return True


def _free_socket(port: int) -> bool:
    """Remove the Unix socket of a server whose data directory is gone, and return whether the port
    has none now.

    A killed server leaves its socket's lock file. PostgreSQL refuses to start while any process of
    its user has the pid in that file, and a test run reuses every pid many times.
    """
    for directory in SOCKET_DIRECTORIES:
        lock = directory / f".s.PGSQL.{port}.lock"
        try:
            _, data_dir, *_ = lock.read_text().splitlines()
            if Path(data_dir).exists():
                return False
            lock.with_suffix("").unlink(missing_ok=True)
            lock.unlink()
        except FileNotFoundError:
            continue
        except OSError, ValueError:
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

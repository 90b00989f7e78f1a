"""Tests whether a TCP port accepts connections, or can be bound."""

import errno
import socket


def accepts(address: tuple[str, int], timeout: float) -> bool:
    """True if a connection succeeds within `timeout` seconds. Blocks."""
    try:
        socket.create_connection(address, timeout).close()
    except OSError:
        return False
    return True


def bind_error(address: str, port: int = 0) -> int | None:
    """Return the number of the error that keeps a server from listening there; None if it can."""
    try:
        with socket.socket(socket.AF_INET6 if ":" in address else socket.AF_INET) as probe:
            probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            probe.bind((address, port))
    except OSError as error:
        return error.errno or errno.EINVAL
    return None

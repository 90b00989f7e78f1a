"""Accepts the guard's clients, and exchanges lines with them without ever blocking."""

import json
import os
import selectors
import socket
lazy from typing import Any

from .protocol import ABILITIES, MIN_VERSION, VERSION, RequestError

_LINE_LIMIT_BYTES = 1 << 20
"""The longest request. The longest real one has the server's arguments and environment."""
_OUTBOX_LIMIT_BYTES = 1 << 18
"""A client that leaves more than this unread is dropped."""
_CONNECTION_LIMIT = 32
"""The most clients at one time. Further connections are closed at once."""


class Connection:
    """The connection to one client. Nothing here blocks, and a client that does not read is
    dropped."""

    def __init__(self, sock: socket.socket) -> None:
        sock.setblocking(False)
        self.sock = sock
        self.inbox = bytearray()
        self.outbox = bytearray()
        self.greeted = False
        self.closed = False

    def receive(self) -> list[bytes]:
        """Return the complete lines received. Set `closed` on EOF or an overlong line."""
        try:
            data = self.sock.recv(65536)
        except BlockingIOError:
            return []
        except OSError:
            data = b""
        self.inbox += data
        *lines, rest = bytes(self.inbox).split(b"\n")
        self.inbox[:] = rest
        self.closed = self.closed or not data or len(rest) > _LINE_LIMIT_BYTES
        return lines

    def send(self, message: dict[str, Any]) -> None:
        """Send a message, or keep it until the client reads again."""
        self.outbox += json.dumps(message).encode() + b"\n"
        self.flush()
        self.closed = self.closed or len(self.outbox) > _OUTBOX_LIMIT_BYTES

    def flush(self) -> None:
        """Send as much of the kept messages as the socket takes."""
        try:
            while self.outbox and not self.closed:
                del self.outbox[: self.sock.send(self.outbox)]
        except BlockingIOError:
            pass
        except OSError:
            self.closed = True

    def greet(self, message: dict[str, Any]) -> None:
        """Take the client's first line, and close the connection unless the two sides have a
        version in common. Raises RequestError."""
        newest = message.get("version")
        oldest = message.get("min_version")
        if type(newest) is not int or type(oldest) is not int:
            raise RequestError("the first line must give version and min_version")
        self.greeted = oldest <= VERSION and newest >= MIN_VERSION
        if not self.greeted:
            mine = f"this guard supports {MIN_VERSION} to {VERSION}"
            self.send({"error": f"found protocol versions {oldest} to {newest}, {mine}"})
            self.closed = True


class Clients:
    """All connections. In the selector, each has itself as its data."""

    def __init__(self, listener: socket.socket, selector: selectors.BaseSelector) -> None:
        self.listener = listener
        self.selector = selector
        self.connections: set[Connection] = set()
        selector.register(listener, selectors.EVENT_READ, self.accept)

    def accept(self) -> None:
        """Accept a connection, and send it the guard's first line."""
        try:
            sock, _ = self.listener.accept()
        except OSError:
            return
        if len(self.connections) >= _CONNECTION_LIMIT:
            sock.close()
            return
        connection = Connection(sock)
        self.connections.add(connection)
        self.selector.register(sock, selectors.EVENT_READ, connection)
        hello = {"version": VERSION, "min_version": MIN_VERSION, "pid": os.getpid()}
        connection.send(hello | ABILITIES)

    def broadcast(self, message: dict[str, Any]) -> None:
        """Send a message to every client that has greeted."""
        for connection in self.connections:
            if connection.greeted:
                connection.send(message)

    def drop_closed(self) -> None:
        """Forget the closed connections, and watch the others for what they wait for."""
        for connection in list(self.connections):
            if connection.closed:
                self.connections.remove(connection)
                self.selector.unregister(connection.sock)
                connection.sock.close()
                continue
            write = selectors.EVENT_WRITE if connection.outbox else 0
            mask = selectors.EVENT_READ | write
            if self.selector.get_key(connection.sock).events != mask:
                self.selector.modify(connection.sock, mask, connection)

"""Forwards data between two TCP connections, with backpressure."""

import asyncio
import socket
from collections.abc import Callable
from contextlib import suppress
from typing import cast

from pgregent.entry.connections import keepalive_count
from pgregent.entry.gate.proxy.protocol import KeyScanner
from pgregent.entry.gate.proxy.sockets import peer_is_dead


class Splice:
    """A client and a server connection, from the server's first response until both are closed.

    Owns both sockets. `greeting` is what the server has sent so far. `on_end` is called once, when
    both are closed; `on_key` receives BackendKeyData (pass None under TLS, where it is unreadable).
    When one end closes, the other has `drain_seconds` to read what is buffered.
    """

    def __init__(
        self,
        *,
        client: socket.socket,
        server: socket.socket,
        greeting: bytes,
        on_end: Callable[[], None],
        on_key: Callable[[bytes], None] | None,
        drain_seconds: float,
    ) -> None:
        self._client = _ClientEnd(self, client, b"")
        self._server = _End(self, server, greeting)
        self._client.other = self._server
        self._server.other = self._client
        self._on_end = on_end
        self._on_key = on_key
        self._drain_seconds = drain_seconds
        self._scan = KeyScanner() if on_key is not None else None
        self._server_silence = 0.0
        self._aborted = False
        self._flowing = False
        self.detaching = False

    async def open(self) -> None:
        """Start forwarding. On failure, both sockets are closed and `on_end` is still called."""
        loop = asyncio.get_running_loop()
        client = self._client
        server = self._server
        try:
            await loop.connect_accepted_socket(lambda: client, client.sock)
            await loop.create_connection(lambda: server, sock=server.sock)
        except BaseException:
            self.abort()
            for end in (client, server):
                if end.transport is None:
                    end.sock.close()
                # uvloop does not report the loss of a transport whose creation was cancelled.
                end.connection_lost(None)
            raise
        if self._aborted or client.lost:
            self.abort()
            return
        self._flowing = True
        server.flow(self._read_key if self._scan is not None else None)
        if server.lost:
            client.close(self._drain_seconds)
        else:
            client.flow(None)

    def abort(self) -> None:
        """Close both at once, whatever is buffered."""
        self._aborted = True
        self._client.abort()
        self._server.abort()

    def detach(self) -> tuple[socket.socket, socket.socket] | None:
        """Stop forwarding, and return copies of the client's and the server's socket. Return None
        while this process still has data of theirs: then it only stops reading more."""
        if not self._flowing or self._client.eof:
            return None
        client = self._client.transport
        server = self._server.transport
        assert client is not None and server is not None
        if client.is_closing() or server.is_closing():
            return None
        self.detaching = True
        client.pause_reading()
        server.pause_reading()
        if client.get_write_buffer_size() or server.get_write_buffer_size():
            return None
        copies = self._client.sock.dup(), self._server.sock.dup()
        self.abort()
        return copies

    def tolerate_silent_server(self, seconds: float) -> None:
        """Keep the session while the server's host answers no packet for so many seconds."""
        self._server_silence = seconds
        with suppress(OSError):  # The server may have closed the connection.
            count = keepalive_count(seconds)
            self._server.sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPCNT, count)

    def abort_if_dead(self, after_seconds: float) -> None:
        """Abort if a peer has left data unacknowledged for `after_seconds`, unless that is the
        server, and its silence is still tolerated."""
        server_after = max(after_seconds, self._server_silence)
        if self._client.is_dead(after_seconds) or self._server.is_dead(server_after):
            self.abort()

    def on_closed(self, end: _End) -> None:
        """Note that `end` is closed, and close the other end, too."""
        if end.other.lost:
            self._on_end()
        elif self._flowing:
            end.other.close(self._drain_seconds)

    def _read_key(self, data: bytes) -> None:
        scan = self._scan
        client = self._client.transport
        assert scan is not None and self._on_key is not None and client is not None
        client.write(data)
        scan.feed(data)
        if scan.done:
            self._server.forward = client.write
            self._scan = None
            if scan.key is not None:
                self._on_key(scan.key)


class _End(asyncio.Protocol):
    """One of the two connections; received data goes to `forward`. PostgreSQL never half-closes,
    so EOF from the server ends the session (`eof_received` closes by default)."""

    __slots__ = ("_early", "eof", "forward", "lost", "other", "sock", "splice", "transport")

    def __init__(self, splice: Splice, sock: socket.socket, early: bytes) -> None:
        self.splice = splice
        self.sock = sock
        self.other: _End = self
        self.transport: asyncio.Transport | None = None
        self.forward: Callable[[bytes], None] = self._keep
        self._early = early
        self.eof = False
        self.lost = False

    def _keep(self, data: bytes) -> None:
        assert self.transport is not None
        self._early += data
        self.transport.pause_reading()

    def flow(self, through: Callable[[bytes], None] | None) -> None:
        """Start forwarding once both ends are connected, beginning with data that came early."""
        to = self.other.transport
        assert self.transport is not None and to is not None
        self.forward = through or to.write
        if not self.eof:
            # Before writing, which may pause it again.
            self.transport.resume_reading()
        if self._early:
            self.forward(self._early)
            self._early = b""
        if self.eof:
            to.write_eof()

    def close(self, drain_seconds: float) -> None:
        """Send what is buffered, then close; abort if that takes too long."""
        assert self.transport is not None
        self.transport.close()
        if self.transport.get_write_buffer_size():
            asyncio.get_running_loop().call_later(drain_seconds, self.abort)

    def abort(self) -> None:
        if self.transport is not None and not self.lost:
            self.transport.abort()

    def is_dead(self, after_seconds: float) -> bool:
        return not self.lost and peer_is_dead(self.sock, after_seconds)

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self.transport = cast(asyncio.Transport, transport)

    def data_received(self, data: bytes) -> None:
        self.forward(data)

    def pause_writing(self) -> None:
        if self.other.transport is not None:
            self.other.transport.pause_reading()

    def resume_writing(self) -> None:
        if self.other.transport is not None and not (self.other.eof or self.splice.detaching):
            self.other.transport.resume_reading()

    def connection_lost(self, exc: Exception | None) -> None:
        if not self.lost:
            self.lost = True
            self.splice.on_closed(self)


class _ClientEnd(_End):
    __slots__ = ()

    def eof_received(self) -> bool:
        # A client may half-close after its last message and still wait for the response.
        self.eof = True
        if self.other.transport is not None and not self.other.lost:
            self.other.transport.write_eof()
        return True

"""Accepts a port's connections. The event loop's own server would begin a TLS handshake with each,
and empties the kernel's queue too slowly to find the health checks in a burst."""

import asyncio
import os
import resource
import socket
import ssl

from aiohttp import web

from pgregent.common.adapters.listener.budget import CONNECTION_BYTES
from pgregent.common.adapters.listener.connection import Connection, Port

_BACKLOG = 1024
_ACCEPTS_AT_ONCE = 64
_RETRY_S = 0.1
_RECEIVE_BUFFER_BYTES = 64 << 10
"""Linux doubles this, and would otherwise let it grow to megabytes. It also limits what one reading
puts into the buffers for TLS, before anything is counted."""


class Site(web.BaseSite):
    """Listens on a host and port, or on a bound socket. `budget` is in bytes, and is reduced if the
    process may open only few files. The application needs the middleware `within_budget`."""

    def __init__(
        self,
        runner: web.AppRunner,
        where: tuple[str, int] | socket.socket,
        *,
        budget: int,
        tls: ssl.SSLContext | None = None,
        handshake_s: float = 10.0,
    ) -> None:
        super().__init__(runner, ssl_context=tls)
        files = resource.getrlimit(resource.RLIMIT_NOFILE)[0]
        self._port = Port(min(budget, files * 3 // 4 * CONNECTION_BYTES), tls, handshake_s)
        self._where = where
        self._listeners: list[socket.socket] = []
        self._opening: set[asyncio.Task[None]] = set()

    @property
    def name(self) -> str:
        return str(self._where)

    async def start(self) -> None:
        """Accept connections. Raises OSError."""
        await super().start()
        bind = asyncio.get_running_loop().create_server
        if isinstance(self._where, socket.socket):
            bound = await bind(asyncio.Protocol, sock=self._where, start_serving=False)
        else:
            host, port = self._where
            bound = await bind(
                asyncio.Protocol, host, port, reuse_address=True, start_serving=False
            )
        self._server = bound
        for one in bound.sockets:
            listener = socket.socket(fileno=os.dup(one.fileno()))
            self._listeners.append(listener)
            listener.setblocking(False)
            listener.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, _RECEIVE_BUFFER_BYTES)
            listener.listen(_BACKLOG)
            self._watch(listener)

    async def stop(self) -> None:
        while self._listeners:
            listener = self._listeners.pop()
            asyncio.get_running_loop().remove_reader(listener.fileno())
            listener.close()
        for task in self._opening:
            task.cancel()
        await super().stop()

    def _watch(self, listener: socket.socket) -> None:
        if listener in self._listeners:
            asyncio.get_running_loop().add_reader(listener.fileno(), self._accept, listener)

    def _accept(self, listener: socket.socket) -> None:
        loop = asyncio.get_running_loop()
        http = self._runner.server
        assert http is not None
        for _ in range(_ACCEPTS_AT_ONCE):
            try:
                sock, address = listener.accept()
            except BlockingIOError:
                return
            except ConnectionError:
                continue
            except OSError:  # The process lacks file descriptors or memory.
                loop.remove_reader(listener.fileno())
                loop.call_later(_RETRY_S, self._watch, listener)
                return
            sock.setblocking(False)
            task = loop.create_task(Connection(self._port, sock, address[0], http).open())
            self._opening.add(task)
            task.add_done_callback(self._opening.discard)

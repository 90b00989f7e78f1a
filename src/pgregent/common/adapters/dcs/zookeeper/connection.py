"""One connection to one ZooKeeper server, through kazoo. It is never reestablished.

By default kazoo reconnects and then sends the queued requests, even in a new session after the old
one expired, and perhaps to a server that was emptied. Here the requests of a lost connection are
dropped with it: each reaches the server it was sent to, or none.
"""
# pyright: reportMissingTypeStubs=false

import asyncio
import errno
import logging
import socket
import ssl
import threading
import time
from collections.abc import Callable, Sequence
from contextlib import suppress
from functools import partial
from typing import Any, cast

from kazoo.client import KazooClient  # pyright: ignore[reportUnknownVariableType]
from kazoo.exceptions import NoAuthError
from kazoo.handlers.threading import SequentialThreadingHandler
from kazoo.handlers.utils import selector_select  # pyright: ignore[reportUnknownVariableType]
from kazoo.protocol.states import KazooState
from kazoo.retry import KazooRetry

from pgregent.common.adapters import dns
from pgregent.common.adapters.dcs.network import (
    CLOSE_TIMEOUT_S,
    RETRY_S,
    CallLimit,
    connect_timeout,
    io_timeout,
)
from pgregent.common.adapters.dcs.zookeeper.sasl import Login, NotAuthenticated, authenticate
from pgregent.core.errors import Unavailable

SESSION_TIMEOUT_S = 10.0
"""The server limits it to between 2 and 20 ticks."""

# kazoo has no type annotations.
Client = Any
Answer = Any
Request = Callable[[Client], Any]


class Link:
    """A connection and its session. Implements network.Link; methods run on the event loop."""

    def __init__(
        self,
        server: str,
        *,
        tls: ssl.SSLContext | None,
        auth_data: Sequence[tuple[str, str]],
        login: Login | None,
        acl: Sequence[Any] | None,
    ) -> None:
        self.name = f"ZooKeeper {server}"
        self.retry_s = RETRY_S
        self.limit = CallLimit()
        self.ended = asyncio.Event()
        self.session = 0
        """The session's id once connected; an ephemeral znode names it as its owner."""
        self._login = login
        self._loop = asyncio.get_running_loop()
        self._up_or_ended = asyncio.Event()
        self._reason = ""
        self._last_error = _LastError()
        self._handler = _Handler(tls, lambda: self._call_on_loop(self._on_lost))
        logger = logging.Logger("pgregent.zookeeper", logging.WARNING)
        logger.addHandler(self._last_error)
        make: Any = KazooClient
        self._client: Client = make(
            hosts=server,
            timeout=SESSION_TIMEOUT_S,
            handler=self._handler,
            default_acl=acl,
            auth_data=set(auth_data),
            connection_retry=KazooRetry(max_tries=1),
            logger=logger,
        )

    async def connect(self) -> None:
        """Connect and authenticate. Raises Unavailable, within `connect_timeout` once the server's
        address is known."""
        self._client.add_listener(self._on_state)
        try:
            await self._resolve_hosts()
            self._client.start_async()
            async with asyncio.timeout(connect_timeout()):
                await self._up_or_ended.wait()
                if self._login is not None and not self.ended.is_set():
                    await authenticate(self._login, self.send)
                # kazoo is "connected" before the server has accepted the credentials.
                asked_at = time.monotonic()
                answer = await self.send(lambda client: client.exists_async("/"))
                self.limit.note_response(asked_at)
        except TimeoutError:
            self.end(f"no connection within {connect_timeout():g} s")
        except NotAuthenticated as error:
            self._disconnect(str(error))
        except (OSError, RuntimeError) as error:
            # The name does not resolve, or the process is out of file descriptors or threads.
            self.end(str(error))
        else:
            # Newer servers require read permission on "/" for `exists`. Nothing else here needs it,
            # and the error also proves that the connection works.
            if isinstance(answer, Exception) and not isinstance(answer, NoAuthError):
                self.end(type(answer).__name__)
        if self.ended.is_set():
            raise Unavailable("dcs", self.why)

    async def _resolve_hosts(self) -> None:
        """Resolve the hosts for kazoo, which would otherwise block on DNS for each connection."""
        found: list[tuple[str, int]] = []
        for host, port in self._client.hosts:
            # After this timeout the lookup continues, while other servers are tried.
            found += [(one, port) for one in await dns.addresses(host, first_s=io_timeout())]
            self._handler.hostname = host
        self._client.hosts = found

    @property
    def why(self) -> str:
        return f"{self.name}: {self._reason or self._last_error.text or 'no answer'}"

    def send(self, request: Request) -> asyncio.Future[Answer]:
        """Send a request after all earlier ones; the future's result may be an exception.

        The future stays pending if kazoo misses the end of the connection: wait with a timeout.
        """
        answer: asyncio.Future[Answer] = self._loop.create_future()
        request(self._client).rawlink(partial(self._call_on_loop, _set_result, answer))
        return answer

    def wrap_callback(self, on_event: Callable[[Any], None]) -> Callable[[Any], None]:
        """Return a callback for kazoo's thread that calls `on_event` on the event loop."""
        return partial(self._call_on_loop, on_event)

    def end(self, why: str) -> None:
        if not self.ended.is_set():
            self._disconnect(self._last_error.text or why)

    def _disconnect(self, reason: str) -> None:
        self._reason = reason
        self._handler.disconnect()
        self._on_lost()

    async def close(self) -> None:
        """End the session, waiting at most CLOSE_TIMEOUT_S for the server; then disconnect."""
        if self.ended.is_set():
            return
        self.ended.set()
        stopped = self._dispose()
        await asyncio.wait([stopped], timeout=CLOSE_TIMEOUT_S)
        self._handler.disconnect()
        await asyncio.wait([stopped], timeout=CLOSE_TIMEOUT_S)

    def _on_lost(self) -> None:
        if not self.ended.is_set():
            self.ended.set()
            self._up_or_ended.set()
            self._handler.disconnect()
            self._dispose()

    def _dispose(self) -> asyncio.Future[None]:
        stopped: asyncio.Future[None] = self._loop.create_future()

        def stop() -> None:
            # kazoo waits here until its own thread has ended.
            with suppress(Exception):
                self._client.stop()
                self._client.close()
            self._call_on_loop(lambda: stopped.done() or stopped.set_result(None))

        threading.Thread(target=stop, name="zookeeper-stop", daemon=True).start()
        return stopped

    def _on_state(self, state: str) -> None:
        """Handle a change of the connection's state, in kazoo's thread."""
        if state == KazooState.CONNECTED:
            # kazoo has the session's id only while it is connected.
            self.session = int(self._client.client_id[0])
            self._handler.forbid_reconnect()
            self._last_error.text = ""
            self._call_on_loop(self._up_or_ended.set)
        else:
            self._call_on_loop(self._on_lost)

    def _call_on_loop(self, function: Callable[..., object], *args: object) -> None:
        """Call `function` on the event loop; may be used in any thread."""
        with suppress(RuntimeError):  # the loop was closed before the link
            self._loop.call_soon_threadsafe(function, *args)


def _set_result(answer: asyncio.Future[Answer], result: Any) -> None:
    if not answer.done():
        answer.set_result(result.exception or result.value)


_select = cast(Callable[..., Any], selector_select)


class _LastError(logging.Handler):
    """Keeps kazoo's last connection error. Its log is discarded: it can contain passwords."""

    def __init__(self) -> None:
        super().__init__()
        self.text = ""

    def emit(self, record: logging.LogRecord) -> None:
        text = record.getMessage()
        if text.startswith(("Connection", "AUTH_FAILED", "Unhandled")):
            self.text = text.removeprefix("Connection dropped: ")


class _Handler(SequentialThreadingHandler):
    """A kazoo handler with one thread, one TCP connection, bounded waits and no tracebacks.

    The connection's own thread delivers replies and events, so they keep the server's order.
    """

    def __init__(self, tls: ssl.SSLContext | None, on_end: Callable[[], None]) -> None:
        super().__init__()
        self.hostname = ""
        """The name that the server's certificate has to have."""
        self._tls = tls
        self._on_end = on_end
        self._no_reconnect = threading.Event()
        self._connection: socket.socket | None = None

    def forbid_reconnect(self) -> None:
        self._no_reconnect.set()

    def disconnect(self) -> None:
        self._no_reconnect.set()
        if self._connection is not None:
            with suppress(OSError):
                self._connection.shutdown(socket.SHUT_RDWR)

    def start(self) -> None:
        """Start no worker threads: without them kazoo calls back at once."""

    def dispatch_callback(self, callback: Any) -> None:
        callback.func(*callback.args)

    def spawn(self, func: Callable[..., object], *args: Any, **kwargs: Any) -> threading.Thread:
        def run() -> None:
            # kazoo has already logged whatever it raises here.
            with suppress(Exception):
                func(*args, **kwargs)
            self._on_end()

        thread = threading.Thread(target=run, name="zookeeper", daemon=True)
        thread.start()
        return thread

    def create_socket_pair(self) -> tuple[socket.socket, socket.socket]:
        receiver, sender = socket.socketpair()
        # The event loop writes to `sender`, and must not block.
        sender.setblocking(False)
        return receiver, sender

    def create_connection(self, address: tuple[str, int], **_: object) -> socket.socket:
        if self._no_reconnect.is_set():
            raise OSError("the connection has ended")
        try:
            return self._connect(address)
        except TimeoutError:
            # kazoo reports only `strerror`, which the timeout of a socket lacks.
            raise OSError(errno.ETIMEDOUT, f"timed out after {io_timeout():g} s") from None

    def _connect(self, address: tuple[str, int]) -> socket.socket:
        connection = socket.create_connection(address, io_timeout())
        try:
            connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            if self._tls is not None:
                connection = self._tls.wrap_socket(connection, server_hostname=self.hostname)
        except BaseException:
            connection.close()
            raise
        self._connection = connection
        if self._no_reconnect.is_set():
            # disconnect() may have been called before the socket existed.
            self.disconnect()
        return connection

    def select(
        self, rlist: list[Any], wlist: list[Any], xlist: list[Any], timeout: float | None = None
    ) -> tuple[list[Any], list[Any], list[Any]]:
        # select does not see data that TLS has decrypted already.
        ready = [s for s in rlist if isinstance(s, ssl.SSLSocket) and s.pending()]
        if ready:
            timeout = 0
        elif len(rlist) + len(wlist) == 1:
            timeout = io_timeout() if timeout is None else min(timeout, io_timeout())
        found: Any = _select(rlist, wlist, xlist, timeout)
        return [s for s in rlist if s in ready or s in found[0]], found[1], found[2]

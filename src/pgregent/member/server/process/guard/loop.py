"""The guard's event loop, which serves clients and signals between the server's deadlines."""

import os
import selectors
import signal
import socket
lazy from typing import Any

from .clients import Clients, Connection
from .commands import carry_out
from .launch import Account
from .log import Log
from .protocol import DURATION_MAX_S, RequestError, parse
from .server import Server
from .system import boottime

_WAKE_AT_LEAST_S = 0.25
"""The longest wait while something is due. select's clock stops while the machine is suspended."""
_IDLE_QUIT_S = 60.0
"""The guard quits after this long without a server and without a client."""


class Loop:
    """Runs one guard, whose clients connect to `listener`."""

    def __init__(self, data_dir: str, account: Account | None, listener: socket.socket) -> None:
        self.data_dir = data_dir
        self.selector = selectors.DefaultSelector()
        self.log = Log()
        self.clients = Clients(listener, self.selector)
        self.server = Server(account, self.selector, self.clients, self.log)
        self.wakeup, wakeup_writer = os.pipe2(os.O_CLOEXEC | os.O_NONBLOCK)
        signal.set_wakeup_fd(wakeup_writer, warn_on_full_buffer=False)
        self.idle_since = boottime()

    def run(self) -> None:
        """Serve until the guard has to quit, and no process of its server is left."""
        for number in (signal.SIGCHLD, signal.SIGTERM, signal.SIGINT):
            signal.signal(number, _ignore_signal)
        signal.signal(signal.SIGHUP, signal.SIG_IGN)
        self.selector.register(self.wakeup, selectors.EVENT_READ, self.on_signals)
        self.log.add("ready", data_dir=self.data_dir, pid=os.getpid())
        server = self.server
        while not (server.is_last and server.empty):
            if server.empty:  # A write to a frozen disk does not return.
                self.log.flush()
            ready = self.selector.select(self.timeout_s())
            server.enforce()
            self.quit_if_idle()
            server.reap()
            for key, mask in ready:
                if isinstance(key.data, Connection):
                    self.serve(key.data, mask)
                elif key.fd in self.selector.get_map():  # An earlier callback may have removed it.
                    key.data()
            self.clients.drop_closed()
        self.log.add("quit")
        self.log.flush()

    @property
    def is_idle(self) -> bool:
        return self.server.empty and not self.clients.connections

    def timeout_s(self) -> float | None:
        """Return how long the loop may wait for clients and signals; None for any time."""
        now = boottime()
        if (due := self.server.next_due()) is not None:
            return max(0.0, min(due, now + _WAKE_AT_LEAST_S) - now)
        return max(0.0, self.idle_since + _IDLE_QUIT_S - now) if self.is_idle else None

    def quit_if_idle(self) -> None:
        """End the loop if the guard has long had neither a server nor a client."""
        now = boottime()
        if not self.is_idle:
            self.idle_since = now
        elif now >= self.idle_since + _IDLE_QUIT_S:
            self.server.is_last = True

    def on_signals(self) -> None:
        """Stop the server and quit after SIGTERM or SIGINT. SIGCHLD only has to wake the loop."""
        try:
            numbers = os.read(self.wakeup, 4096)
        except BlockingIOError:
            return
        if signal.SIGTERM in numbers or signal.SIGINT in numbers:
            self.server.is_last = True
            self.server.begin_stop("fast", DURATION_MAX_S)

    def serve(self, connection: Connection, mask: int) -> None:
        """Send what a client waits for, and answer the lines that it has sent."""
        if mask & selectors.EVENT_WRITE:
            connection.flush()
        if not mask & selectors.EVENT_READ:
            return
        for line in connection.receive():
            request: Any = None
            try:
                message = parse(line)
                request = message.get("id")
                if connection.greeted:
                    self.server.enforce()  # A late command must not prevent a kill.
                    carry_out(self.server, self.data_dir, connection, request, message)
                else:
                    self.greet(connection, message)
            except Exception as error:  # No message may end the guard.
                text = str(error) if isinstance(error, RequestError | OSError) else repr(error)
                connection.send({"id": request, "error": text})
            if connection.closed:
                return

    def greet(self, connection: Connection, message: dict[str, Any]) -> None:
        """Take a client's first line, and tell it of a suspension that it has missed."""
        connection.greet(message)
        server = self.server
        if connection.greeted and server.suspended_since is not None and not server.killing:
            connection.send({"event": "suspended", "start": server.start})


def _ignore_signal(number: int, frame: object) -> None:
    """Do nothing. Python writes only signals that have a handler to the wakeup descriptor."""

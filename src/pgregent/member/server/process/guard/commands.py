"""Checks and carries out the requests of the guard's clients. Functions raise RequestError."""

import os
import signal
lazy from typing import Any

from .clients import Connection
from .launch import Launch
from .protocol import (
    DURATION_MAX_S,
    RequestError,
    field_optional_time,
    field_seconds,
    field_text,
    field_time,
)
from .server import STOP_SIGNALS, Server
from .system import descendants
from .watchdog import Watchdog

_FORWARDED_SIGNALS = {"HUP": signal.SIGHUP, "USR1": signal.SIGUSR1}
"""The signals that a client may send to the postmaster, by their names in a request."""


def carry_out(
    server: Server, data_dir: str, connection: Connection, request: Any, message: dict[str, Any]
) -> None:
    """Carry out the request with the ID `request`. It is answered at once, except that the server
    answers "start", "stop" and "kill" when they are done."""
    answer: dict[str, Any] = {"id": request, "ok": True}
    match message.get("command"):
        case "status":
            connection.send(answer | _status(server, data_dir))
        case "start":
            _start(server, message)
            server.starting = (connection, request)
        case "stop":
            mode = field_text(message, "mode")
            if mode not in STOP_SIGNALS:
                raise RequestError(f"mode: found {mode!r}, expected smart, fast or immediate")
            timeout_s = field_seconds(message, "timeout_s", DURATION_MAX_S)
            server.stopping.append((connection, request))
            server.begin_stop(mode, timeout_s)
            server.answer_stopping()
        case "kill":
            server.stopping.append((connection, request))
            if not server.empty:
                server.kill_all("kill")
            server.answer_stopping()
        case "signal":
            _signal(server, message)
            connection.send(answer)
        case "deadline":
            _deadline(server, connection, message)
            answer["watchdog_limit_s"] = server.watchdog.limit_s if server.watchdog else None
            connection.send(answer)
        case "suspend":
            _suspend(server, message)
            connection.send(answer)
        case "commits":
            _commits(server, message)
            connection.send(answer | {"problem": server.commits.problem})
        case "watchdog":
            _watchdog(server, message)
            connection.send(answer)
        case "quit":
            if not server.empty:
                raise RequestError("a server is still running; stop it first")
            connection.send(answer)
            server.is_last = True
        case command:
            raise RequestError(f"unknown command {command!r}")


def _status(server: Server, data_dir: str) -> dict[str, Any]:
    """Return the answer to "status"."""
    return {
        "guard": os.getpid(),
        "data_dir": data_dir,
        "postmaster": server.postmaster,
        "start": server.start,
        "argv": server.argv,
        "last": server.last,
        "deadline": server.deadline,
        "killing": server.killing,
        "descendants": len(descendants()),
    }


def _start(server: Server, message: dict[str, Any]) -> None:
    """Start a server, under the deadline in the request."""
    if not server.empty:
        what = f"postmaster {server.postmaster}" if server.postmaster else "a child process"
        raise RequestError(f"{what} is still running; stop it first")
    if server.is_last:
        raise RequestError("the guard is about to quit")
    launch = Launch(message)
    server.set_deadline(field_optional_time(message, "deadline"))
    try:
        server.launch(launch)
    except OSError:
        server.set_deadline(None)
        raise


def _signal(server: Server, message: dict[str, Any]) -> None:
    """Forward a signal to the postmaster."""
    name = field_text(message, "name")
    if name not in _FORWARDED_SIGNALS:
        raise RequestError(f"unknown signal {name!r}, expected HUP or USR1")
    server.signal_postmaster(_FORWARDED_SIGNALS[name])


def _deadline(server: Server, connection: Connection, message: dict[str, Any]) -> None:
    """Set the deadline, and resume a suspended server that may run again."""
    _require_running(server, message)
    grace_s = field_seconds({"grace_s": 0, **message}, "grace_s", DURATION_MAX_S)
    reset_by = field_time({"reset_by": 0, **message}, "reset_by")
    server.set_deadline(field_optional_time(message, "deadline"), reset_by)
    server.grace = (connection, grace_s)
    if server.watchdog is not None:
        # The reply confirms the deadline, so a countdown that ends too late is shortened first.
        server.enforce()
        if not server.feed_watchdog():
            raise RequestError("the watchdog device takes no timeout or keepalive")
    server.resume()


def _suspend(server: Server, message: dict[str, Any]) -> None:
    """Set the end of the short lease, which a new deadline does not move."""
    _require_running(server, message)
    server.suspend_at = field_optional_time(message, "at")
    server.resume()


def _commits(server: Server, message: dict[str, Any]) -> None:
    """Note the time before which no waiting commit has begun."""
    _require_running(server, message)
    server.commits.set_settled(field_optional_time(message, "settled_at"))


def _watchdog(server: Server, message: dict[str, Any]) -> None:
    """Try the watchdog device, and have the next deadline arm it."""
    timeout_s = int(field_seconds(message, "timeout_s", DURATION_MAX_S))
    device = (field_text(message, "device"), timeout_s)
    if server.watchdog is None:
        Watchdog(*device).close()
    elif timeout_s < server.watchdog.shortest_s:  # An earlier agent has tried the shorter ones.
        raise RequestError(f"the device has no timeout below {server.watchdog.shortest_s} s")
    server.device = device


def _require_running(server: Server, message: dict[str, Any]) -> None:
    """Reject a request that is for another server than the running one."""
    start = message.get("start")
    if server.empty or server.killing or start != server.start:
        running = None if server.empty or server.killing else server.start
        raise RequestError(f"start: found {start!r}, but the running server is {running!r}")

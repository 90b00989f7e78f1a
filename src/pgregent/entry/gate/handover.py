"""Passes the gate's listeners and sessions to its next process.

Under systemd, they wait in the service's descriptor store; see sd_pid_notify_with_fds(3).
Otherwise the process replaces itself. Either way one more descriptor, a file in memory, says what
each socket is. It names them by inode, because neither their numbers nor their order survive.
"""

import asyncio
import logging
import os
import socket
import stat
import subprocess
import sys
from collections.abc import Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from itertools import islice
from typing import NoReturn

from pydantic import TypeAdapter

from pgregent.common.ports.time_limits import time_limit
from pgregent.common.utilities.memory_files import create_memory_file
from pgregent.core.routing.routes import Address, Routes
from pgregent.entry.gate.proxy.server import Session
from pgregent.entry.route_table import Port

log = logging.getLogger("pgregent")

_VARIABLE = "PGREGENT_GATE_DESCRIPTORS"
_TRIAL = "PGREGENT_GATE_TRIAL"
_TRIAL_S = 20.0
_FIRST_FROM_SYSTEMD = 3
_PER_MESSAGE = 250
_LISTENERS = "l"
_SESSIONS = "s"
"""systemd lists every descriptor's name in one environment variable, whose length is limited."""
_STORED_WITHIN_S = 5.0


@dataclass(frozen=True, slots=True, kw_only=True)
class _SavedSession:
    client: int
    server: int
    port: Port
    target: Address
    term: int
    has_tls: bool


@dataclass(frozen=True, slots=True, kw_only=True)
class _Saved:
    """The next process may be of another release, so new fields need a default."""

    routes: Routes
    sessions: list[_SavedSession]
    state: bytes = b""


@dataclass(slots=True, kw_only=True)
class Inherited:
    listeners: list[socket.socket] = field(default_factory=list[socket.socket])
    sessions: list[Session] = field(default_factory=list[Session])
    routes: Routes | None = None
    state: bytes = b""
    """What a state file would contain."""


def has_store() -> bool:
    """True if the unit asks for the store, as the one of `gate --install` does."""
    return bool(os.environ.get("PGREGENT_GATE_USE_STORE") and os.environ.get("NOTIFY_SOCKET"))


def inherit() -> Inherited:
    """Take what the previous process has left. A session whose other half is gone is closed."""
    found = Inherited()
    sockets: dict[int, socket.socket] = {}
    saved = None
    for descriptor in _inherited_descriptors():
        os.set_inheritable(descriptor, False)
        if not stat.S_ISSOCK((status := os.fstat(descriptor)).st_mode):
            with open(descriptor, "rb") as file, suppress(ValueError):
                file.seek(0)
                saved = TypeAdapter(_Saved).validate_json(file.read())
            continue
        sock = socket.socket(fileno=descriptor)
        sock.setblocking(False)
        if sock.getsockopt(socket.SOL_SOCKET, socket.SO_ACCEPTCONN):
            found.listeners.append(sock)
        else:
            sockets[status.st_ino] = sock
    for one in saved.sessions if saved else ():
        if one.client in sockets and one.server in sockets:
            session = Session(
                client=sockets.pop(one.client),
                server=sockets.pop(one.server),
                port=one.port,
                target=one.target,
                term=one.term,
                has_tls=one.has_tls,
            )
            found.sessions.append(session)
    for sock in sockets.values():
        sock.close()
    if saved:
        found.routes = saved.routes
        found.state = saved.state
    if has_store():
        # While the store has a copy of a socket, closing the socket would not end its connection.
        _notify(f"FDSTOREREMOVE=1\nFDNAME={_SESSIONS}")
    return found


def store_listeners(listeners: Sequence[socket.socket]) -> None:
    """Let systemd keep the ports open, also through a crash. It ignores those that it has."""
    _store(_LISTENERS, [listener.fileno() for listener in listeners])


def store_sessions(sessions: Sequence[Session], routes: Routes, state: bytes) -> None:
    """Let systemd keep them. It closes them if the service stops instead of restarting."""
    _store(_SESSIONS, _descriptors(sessions, routes, state))
    # systemd closes this pipe when it has handled all earlier messages.
    ours, theirs = socket.socketpair()
    with ours, suppress(OSError):
        with theirs:
            _notify("BARRIER=1", [theirs.fileno()])
        ours.settimeout(_STORED_WITHIN_S)
        ours.recv(1)


def is_trial() -> bool:
    """True if this process only has to show that it could start."""
    return _TRIAL in os.environ


async def find_restart_obstacle() -> str:
    """Return why the next process would not start, as in the middle of a package's upgrade."""
    try:
        ended = await asyncio.to_thread(
            subprocess.run,
            _own_command(),
            env={**os.environ, _TRIAL: "1"},
            capture_output=True,
            timeout=time_limit(_TRIAL_S),
        )
    except (OSError, subprocess.TimeoutExpired) as error:
        return str(error)
    last_line = ended.stderr.decode(errors="replace").strip().rpartition("\n")[2]
    return f"exit code {ended.returncode}: {last_line}" if ended.returncode else ""


def replace_process(
    listeners: Sequence[socket.socket], sessions: Sequence[Session], routes: Routes, state: bytes
) -> NoReturn:
    """Run this command again, with the release that is installed now. Raises OSError."""
    descriptors = [*(one.fileno() for one in listeners), *_descriptors(sessions, routes, state)]
    for descriptor in descriptors:
        os.set_inheritable(descriptor, True)
    # A list would exceed the limit for one variable.
    listing = create_memory_file("descriptors")
    os.set_inheritable(listing, True)
    os.write(listing, " ".join(map(str, descriptors)).encode())
    argv = _own_command()
    os.execve(argv[0], argv, {**os.environ, _VARIABLE: str(listing)})


def _own_command() -> list[str]:
    is_script = os.access(sys.argv[0], os.X_OK) and not sys.argv[0].endswith(".py")
    return sys.argv if is_script else [sys.executable, *sys.orig_argv[1:]]


def _inherited_descriptors() -> Iterator[int]:
    if listing := os.environ.pop(_VARIABLE, ""):
        with open(int(listing), "rb") as file:
            file.seek(0)
            yield from map(int, file.read().split())
    elif os.environ.pop("LISTEN_PID", "") == str(os.getpid()):
        count = int(os.environ.pop("LISTEN_FDS", "0"))
        yield from range(_FIRST_FROM_SYSTEMD, _FIRST_FROM_SYSTEMD + count)


def _descriptors(sessions: Sequence[Session], routes: Routes, state: bytes) -> list[int]:
    saved = [
        _SavedSession(
            client=os.fstat(one.client.fileno()).st_ino,
            server=os.fstat(one.server.fileno()).st_ino,
            port=one.port,
            target=one.target,
            term=one.term,
            has_tls=one.has_tls,
        )
        for one in sessions
    ]
    with open(create_memory_file("sessions"), "wb", closefd=False) as file:
        file.write(
            TypeAdapter(_Saved).dump_json(_Saved(routes=routes, sessions=saved, state=state))
        )
        sockets = (sock.fileno() for one in sessions for sock in (one.client, one.server))
        return [file.fileno(), *sockets]


def _store(name: str, descriptors: Sequence[int]) -> None:
    left = iter(descriptors)
    while some := list(islice(left, _PER_MESSAGE)):
        _notify(f"FDSTORE=1\nFDNAME={name}", some)


def _notify(message: str, descriptors: Sequence[int] = ()) -> None:
    try:
        with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as sock:
            sock.settimeout(_STORED_WITHIN_S)
            sock.connect(os.environ["NOTIFY_SOCKET"].replace("@", "\0", 1))
            socket.send_fds(sock, [message.encode()], descriptors)
    except OSError as error:
        log.warning("could not reach systemd, so a restart closes the sessions: %s", error)

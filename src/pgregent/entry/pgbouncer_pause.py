"""Pauses and resumes one PgBouncer, and records in a file what has to be undone.

PAUSE aborts server logins, and PgBouncer then rejects the clients of that pool until a login
succeeds. So the pool size is lowered first, which keeps new logins from starting, and PAUSE is sent
once none is under way.
"""

import asyncio
import os
import re
from contextlib import closing, suppress
from dataclasses import dataclass
from pathlib import Path

from pgregent.common.ports.time_limits import time_limit
from pgregent.common.utilities.attempts import attempts
from pgregent.common.utilities.file_locks import try_flock
from pgregent.core.errors import Refused, Unavailable
from pgregent.entry.pgbouncer_console import Console, ConsoleError, Row

NOT_RUNNING = (FileNotFoundError, ConnectionRefusedError)

_LOCK_WAIT_S = 3.0
_ZERO_IS_UNLIMITED = (1, 24)
"""The first version in which a pool size of 0 means no limit."""
_NAMED_SESSIONS = 3


@dataclass(frozen=True, slots=True)
class Changes:
    """What a watcher has done to PgBouncer: lowered the pool size from `pool_size`, and perhaps
    paused it. A pause of somebody else's is not `paused`."""

    pool_size: int
    paused: bool = False


@dataclass(frozen=True, slots=True)
class ChangesFile:
    """The file next to PgBouncer's socket that outlives a watcher. Its lock admits one watcher."""

    fd: int

    @classmethod
    def lock(cls, socket: Path) -> ChangesFile:
        """Open and lock the file. Raises Refused, or Unavailable if another process keeps it."""
        path = socket.with_name(f"pgregent{socket.suffix}.pause")
        try:
            fd = os.open(path, os.O_RDWR | os.O_CREAT | os.O_NOFOLLOW, 0o600)
        except OSError as error:
            raise Refused(
                f"--socket-dir: could not open {path}: {error.strerror}; name PgBouncer's "
                "unix_socket_dir, and run the watcher as PgBouncer's user"
            ) from None
        for _ in attempts(time_limit(_LOCK_WAIT_S), every=0.02):
            if try_flock(fd):
                return cls(fd)
        os.close(fd)
        raise Unavailable("pgbouncer", f"another watcher has locked {path}: stop it first")

    def read(self) -> Changes | None:
        found = re.match(rb"(\d+) ([01])\n", os.pread(self.fd, 64, 0))
        return Changes(int(found[1]), found[2] == b"1") if found else None

    def write(self, changes: Changes) -> None:
        os.pwrite(self.fd, b"%d %d\n" % (changes.pool_size, changes.paused), 0)

    def clear(self) -> None:
        os.ftruncate(self.fd, 0)


async def undo(socket: Path, changes: Changes, file: ChangesFile) -> None:
    """Restore the pool size, and resume. Raises OSError."""
    with suppress(*NOT_RUNNING), closing(await Console.open(socket)) as console:
        await console.run(t"SET default_pool_size = {changes.pool_size}")
        if changes.paused:
            if not await console.run("SHOW SERVERS"):
                # This drops the cached server_version and other parameters of the old server.
                await console.run("RECONNECT")
            with suppress(ConsoleError):  # Somebody else has resumed it.
                await console.run("RESUME")
    file.clear()


class PgBouncerPause:
    """The pause of the PgBouncer at `socket`. Its methods raise OSError, and can be repeated."""

    def __init__(self, socket: Path, file: ChangesFile) -> None:
        self._socket = socket
        self._file = file
        self._changes = file.read()
        self._consoles: list[Console] = []
        """One session for queries, and one that PAUSE blocks until all transactions have ended."""
        self._pause: asyncio.Task[None] | None = None

    async def advance(self) -> str:
        """Do the next step of pausing. Return what it waits for; empty if PgBouncer is drained."""
        try:
            if self._file.read() is None:
                # The child process may have resumed PgBouncer while this one was frozen.
                await self.resume()
            if not self._consoles or self._consoles[0].is_lost:
                self._close()
                for _ in range(2):
                    self._consoles.append(await Console.open(self._socket))
                await self._prevent_logins(self._consoles[0])
            return await self._advance(*self._consoles)
        except BaseException:
            self._close()
            raise

    async def _advance(self, console: Console, pausing: Console) -> str:
        if self._pause is None:
            changes = self._changes
            assert changes is not None
            if any(row["state"] == "new" for row in await pausing.run("SHOW SERVERS")):
                return "a server login has not finished"
            self._record(Changes(changes.pool_size, paused=True))
            self._pause = asyncio.create_task(self._send_pause(pausing, changes))
            await asyncio.sleep(0)
        answered = self._pause.done()
        if answered:
            self._pause.result()
        # After "already paused", transactions may still be running.
        if servers := await console.run("SHOW SERVERS"):
            return _describe(servers, await console.run("SHOW CLIENTS"))
        return "" if answered else "PgBouncer has not answered PAUSE"

    async def _prevent_logins(self, console: Console) -> None:
        settings = {row["key"]: row["value"] for row in await console.run("SHOW CONFIG")}
        (row,) = await console.run("SHOW VERSION")
        version = tuple(map(int, re.findall(r"\d+", row["version"])))
        self._record(self._changes or Changes(int(settings["default_pool_size"])))
        await console.run(t"SET default_pool_size = {int(version >= _ZERO_IS_UNLIMITED)}")

    async def _send_pause(self, console: Console, before: Changes) -> None:
        try:
            await console.run("PAUSE")
        except ConsoleError as error:
            self._record(before)
            if "already" not in str(error):
                raise

    def _record(self, changes: Changes) -> None:
        self._file.write(changes)
        self._changes = changes

    async def resume(self) -> None:
        """Undo whatever this watcher, or the one before it, has done."""
        self._close()
        if self._changes is not None:
            await undo(self._socket, self._changes, self._file)
            self._changes = None

    def _close(self) -> None:
        if self._pause is not None and not self._pause.cancel():
            self._pause.exception()
        for console in self._consoles:
            console.close()
        self._consoles = []
        self._pause = None


def _describe(servers: list[Row], clients: list[Row]) -> str:
    """Name the sessions that have a server connection."""
    addresses = {client["ptr"]: f"{client['addr']}:{client['port']}" for client in clients}
    named = [
        f"process {row['remote_pid']} (user {row['user']!r}, database {row['database']!r}, "
        f"application {row.get('application_name', '')!r}, client {addresses.get(row['link'])})"
        for row in servers[:_NAMED_SESSIONS]
    ]
    more = f" and {len(servers) - len(named)} more" if len(servers) > len(named) else ""
    return f"a transaction or session is still open in server {', '.join(named)}{more}"

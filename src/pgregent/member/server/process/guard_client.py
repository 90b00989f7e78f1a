"""The agent's side of the guard: connects to one or starts it, sends commands, receives events.

Only local calls, all bounded in time. Every failure is Unavailable("guard", reason), except for a
guard of an incompatible version, which is Refused. The guard may still carry out a call that timed
out: ask status() before acting on the timeout. Deadlines are seconds on CLOCK_BOOTTIME.
"""

import asyncio
import contextlib
import itertools
import json
import os
import subprocess
import sys
import time
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Literal

from pgregent.common.ports.time_limits import time_limit
from pgregent.common.utilities.asyncio_tasks import wait_at_most
from pgregent.common.utilities.atomic_files import file_error
from pgregent.common.utilities.file_locks import try_flock
from pgregent.core.errors import Refused, Unavailable
from pgregent.postgres.system.postmaster import KILL_TIMEOUT_S, kill_data_dir_processes

VERSION = 1
MIN_VERSION = 1
GUARD_ENV = ("PATH", "LD_LIBRARY_PATH", "LANG")  # the rest may hold passwords
GUARD_SCRIPT = Path(__file__).with_name("run_guard.py")
LINE_LIMIT_BYTES = 1 << 20
CALL_TIMEOUT_S = 5.0
CONNECT_RETRY_S = 0.02
REAP_S = 0.5
QUIT_TIMEOUT_S = 2.0

StopMode = Literal["smart", "fast", "immediate"]


@dataclass(frozen=True, slots=True, kw_only=True)
class ExitStatus:
    """A postmaster's exit code or signal. If the guard stopped it, `cause` is "deadline", "kill",
    "stop fast" or "stop timeout"."""

    start: int
    code: int | None
    signal: int | None
    cause: str | None


@dataclass(frozen=True, slots=True)
class Exited:
    """The postmaster has exited, and the guard is killing its remaining processes."""

    ended: ExitStatus


@dataclass(frozen=True, slots=True)
class Emptied:
    """No process is left of the server with this start number."""

    start: int


@dataclass(frozen=True, slots=True)
class DeadlinePassed:
    """The deadline passed: the guard has sent SIGKILL to every process of the server."""

    start: int


@dataclass(frozen=True, slots=True)
class Suspended:
    """The guard has suspended the server, possibly before this connection began."""

    start: int


@dataclass(frozen=True, slots=True)
class Resumed:
    """The server runs again, after a suspension of this many seconds."""

    start: int
    seconds: float


@dataclass(frozen=True, slots=True)
class GuardLost:
    """The connection ended: the guard is dead or has dropped this client."""

    reason: str


GuardEvent = Exited | Emptied | DeadlinePassed | Suspended | Resumed | GuardLost


@dataclass(frozen=True, slots=True, kw_only=True)
class GuardStatus:
    """`start` counts the servers this guard started (0: none); `descendants` 0 means stopped."""

    guard: int
    data_dir: str
    postmaster: int | None
    start: int
    argv: tuple[str, ...]
    last: ExitStatus | None
    deadline: float | None
    descendants: int
    killing: bool
    """True from the first SIGKILL, or the postmaster's exit, until no process is left."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Started:
    """A started server. `start` is its start number, which set_deadline() needs."""

    start: int
    pid: int


def _ended(fields: Mapping[str, Any]) -> ExitStatus:
    return ExitStatus(
        start=fields["start"],
        code=fields["code"],
        signal=fields["signal"],
        cause=fields.get("cause"),
    )


def _event(message: Mapping[str, Any]) -> GuardEvent | None:
    match message["event"]:
        case "exited":
            return Exited(_ended(message))
        case "empty":
            return Emptied(message["start"])
        case "deadline":
            return DeadlinePassed(message["start"])
        case "suspended":
            return Suspended(message["start"])
        case "resumed":
            return Resumed(message["start"], message["suspended_for"])
        case _:
            return None  # an event that only newer versions know


class Guard:
    """A connection to a running guard. `on_event` runs in the event loop and must not block.
    `closed` is set after GuardLost, but never by close()."""

    def __init__(
        self,
        reader: asyncio.StreamReader,
        writer: asyncio.StreamWriter,
        on_event: Callable[[GuardEvent], None],
    ) -> None:
        self.pid = 0
        self.why_unsupported = ""
        """Why the guard is too old for this agent; empty if it is not."""
        self.adapts_watchdog = False
        """Up to release 0.6, a guard keeps the watchdog's shortest timeout, and kills the server at
        its deadline."""
        self.suspends_commits = False
        """Up to release 0.7, a guard does not suspend the backends of waiting commits."""
        self.closed = asyncio.Event()
        self._reader = reader
        self._writer = writer
        self._on_event = on_event
        self._numbers = itertools.count(1)
        self._answers: dict[int, asyncio.Future[dict[str, Any]]] = {}
        self._task: asyncio.Task[None] | None = None

    @classmethod
    async def connect(
        cls,
        state_dir: Path,
        on_event: Callable[[GuardEvent], None] = lambda event: None,
        timeout_s: float | None = None,
    ) -> Guard:
        """Connect to the running guard of `state_dir`."""
        timeout_s = timeout_s or time_limit(CALL_TIMEOUT_S)
        try:
            directory = os.open(state_dir, os.O_PATH | os.O_DIRECTORY)
            try:  # by way of /proc, because a socket path longer than 107 bytes is not possible
                path = f"/proc/self/fd/{directory}/guard.sock"
                opening = asyncio.open_unix_connection(path, limit=LINE_LIMIT_BYTES)
                async with asyncio.timeout(timeout_s):
                    reader, writer = await opening
            finally:
                os.close(directory)
        except (OSError, TimeoutError) as error:
            raise Unavailable("guard", f"{state_dir}/guard.sock: {error or 'timeout'}") from error
        guard = cls(reader, writer, on_event)
        try:
            async with asyncio.timeout(timeout_s):
                await guard._handshake()
        except (OSError, TimeoutError, ValueError, KeyError, TypeError) as error:
            writer.close()
            reason = str(error) or f"no response within {timeout_s:g} s; is the guard suspended?"
            raise Unavailable("guard", f"{state_dir}/guard.sock: {reason}") from error
        except BaseException:
            writer.close()
            raise
        guard._task = asyncio.create_task(guard._read())
        return guard

    @classmethod
    async def connect_or_spawn(
        cls,
        state_dir: Path,
        data_dir: Path,
        *,
        user: str | None = None,
        on_event: Callable[[GuardEvent], None] = lambda event: None,
        timeout_s: float = 30.0,
    ) -> Guard:
        """Connect to the guard of the existing `state_dir`. If there is none, kill all processes
        that use the data directory, then spawn a guard that outlives this process.

        `user` runs PostgreSQL (root only). Raises Unavailable, also if a guard holds the lock but
        does not respond within `timeout_s`; such a guard must be killed with SIGKILL.
        """
        deadline = time.monotonic() + timeout_s
        process: subprocess.Popen[bytes] | None = None
        while True:
            _reap_spawned()
            try:
                wait_s = min(time_limit(CALL_TIMEOUT_S), max(0.1, deadline - time.monotonic()))
                return await cls.connect(state_dir, on_event, wait_s)
            except Unavailable as error:
                problem = error.reason
            if process is not None and process.poll() is not None:
                raise Unavailable("guard", _exit_message(state_dir, process.returncode))
            if process is None and (lock := _take_lock(state_dir)) is not None:
                # The guard inherits the lock, so no other guard can start a server here once the
                # old processes are gone.
                try:
                    await kill_data_dir_processes(data_dir)
                    process = _spawn(state_dir, data_dir, user, lock)
                finally:
                    os.close(lock)
            if time.monotonic() >= deadline:
                raise Unavailable("guard", f"{_lock_holder(state_dir)} does not respond: {problem}")
            await asyncio.sleep(CONNECT_RETRY_S)

    async def status(self) -> GuardStatus:
        """Return what is running, and how the last server exited."""
        answer = await self._request("status", {})
        last = answer["last"]
        return GuardStatus(
            guard=answer["guard"],
            data_dir=answer["data_dir"],
            postmaster=answer["postmaster"],
            start=answer["start"],
            argv=tuple(answer["argv"]),
            last=None if last is None else _ended(last),
            deadline=answer["deadline"],
            descendants=answer["descendants"],
            killing=answer["killing"],
        )

    async def start(
        self,
        argv: Sequence[str],
        *,
        env: Mapping[str, str],
        cwd: Path,
        log_file: Path,
        deadline: float | None = None,
    ) -> Started:
        """Start the postmaster (argv[0]: its full path); `env` is its whole environment.

        Returns when it has been executed, not when it accepts connections. Standard output and
        error are appended to `log_file`, opened as PostgreSQL's user. Raises Unavailable while any
        process of the previous server is left.
        """
        fields = {"argv": list(argv), "env": dict(env), "cwd": str(cwd), "log_file": str(log_file)}
        answer = await self._request("start", {**fields, "deadline": deadline})
        return Started(start=answer["start"], pid=answer["pid"])

    async def stop(self, mode: StopMode, timeout_s: float) -> ExitStatus | None:
        """Shut down in `mode`, and kill after `timeout_s` (0 to 86400). Once no process is left,
        return how the last server exited, or None if this guard never started one."""
        return await self._request_stop("stop", {"mode": mode, "timeout_s": timeout_s}, timeout_s)

    async def kill(self) -> ExitStatus | None:
        """Kill every process of the server now, and return like stop()."""
        return await self._request_stop("kill", {}, 0.0)

    async def signal(self, name: Literal["HUP", "USR1"]) -> None:
        """Signal the postmaster (HUP: reload, USR1: check for the promote signal file)."""
        await self._request("signal", {"name": name})

    async def set_deadline(
        self, start: int, boottime: float | None, grace_s: float = 0.0, reset_by: float = 0.0
    ) -> int | None:
        """Make the guard suspend server `start` at `boottime` (None: never), and kill it `grace_s`
        later, or when this connection ends. If the guard hangs, its watchdog resets the machine by
        `reset_by`, or after its shortest timeout. Return the device's timeout if the driver has
        none that is long enough for that. Raises Unavailable unless that server is running."""
        fields = {"start": start, "deadline": boottime, "grace_s": grace_s, "reset_by": reset_by}
        return (await self._request("deadline", fields)).get("watchdog_limit_s")

    async def suspend_at(self, start: int, boottime: float | None) -> None:
        """Make the guard suspend server `start` from `boottime` on (None: never)."""
        await self._request("suspend", {"start": start, "at": boottime})

    async def set_commits_settled(self, start: int, boottime: float | None) -> str:
        """Tell the guard that no commit of server `start` still waits for a standby that began to
        wait before `boottime` (None: commits wait for no standby). Return why the guard cannot
        suspend the backends of waiting commits, or an empty string."""
        return (await self._request("commits", {"start": start, "settled_at": boottime}))["problem"]

    async def set_watchdog(self, device: Path, timeout_s: int) -> None:
        """Make the guard feed this watchdog device while the server has a deadline, and reject
        deadlines if it cannot. `timeout_s` is the shortest timeout that it may use. Raises
        Unavailable if the device is unusable now."""
        await self._request("watchdog", {"device": str(device), "timeout_s": timeout_s})

    async def quit(self) -> None:
        """Make the guard exit, and wait for that. No server may be running."""
        await self._request("quit", {})
        await wait_at_most(self.closed, time_limit(QUIT_TIMEOUT_S))

    async def close(self) -> None:
        """Disconnect. The guard and the server keep running."""
        if self._task is not None:
            self._task.cancel()
            await asyncio.wait([self._task])
        self._writer.close()

    async def _handshake(self) -> None:
        hello = {"version": VERSION, "min_version": MIN_VERSION}
        self._writer.write(json.dumps(hello).encode() + b"\n")
        theirs = json.loads(await self._reader.readline() or b"null")
        if theirs is None:
            raise ValueError("the guard closed the connection")
        newest = theirs["version"]
        oldest = theirs["min_version"]
        if oldest > VERSION or newest < MIN_VERSION:
            raise Refused(
                f"the guard (pid {theirs['pid']}) supports protocol versions {oldest} to {newest}, "
                f"this pgregent {MIN_VERSION} to {VERSION}: stop the server with the pgregent that "
                "started it",
                "guard_version",
            )
        self.pid = theirs["pid"]
        self.adapts_watchdog = bool(theirs.get("adapts_watchdog"))
        self.suspends_commits = bool(theirs.get("suspends_commits"))
        if not theirs.get("reports_suspension"):
            self.why_unsupported = (
                f"the guard (pid {self.pid}) is of a release before 0.4: restart this member's "
                "service, which also restarts PostgreSQL"
            )

    async def _read(self) -> None:
        reason = "the guard closed the connection"
        try:
            while line := await self._reader.readline():
                message = json.loads(line)
                if "event" in message:
                    if (event := _event(message)) is not None:
                        # Not called directly: an exception in it must not end this task.
                        asyncio.get_running_loop().call_soon(self._on_event, event)
                elif (answer := self._answers.pop(message.get("id"), None)) is not None:
                    answer.set_result(message)
        except (OSError, ValueError) as error:
            reason = str(error)
        self._writer.close()
        for answer in self._answers.values():
            answer.cancel()
        self._answers.clear()
        loop = asyncio.get_running_loop()
        loop.call_soon(self._on_event, GuardLost(reason))
        loop.call_soon(self.closed.set)
        loop.call_later(REAP_S, _reap_spawned)

    async def _request(
        self, command: str, fields: Mapping[str, Any], wait_s: float | None = None
    ) -> dict[str, Any]:
        wait_s = wait_s or time_limit(CALL_TIMEOUT_S)
        if self._task is None or self._task.done():
            raise Unavailable("guard", "the connection is closed")
        number = next(self._numbers)
        answer = self._answers[number] = asyncio.get_running_loop().create_future()
        request = {"id": number, "command": command, **fields}
        self._writer.write(json.dumps(request).encode() + b"\n")
        try:
            await asyncio.wait([answer], timeout=wait_s)
            if answer.cancelled():
                raise Unavailable("guard", f"{command}: the guard died")
            if not answer.done():
                raise Unavailable("guard", f"{command}: no response within {wait_s:g} s")
        finally:
            self._answers.pop(number, None)
        message = answer.result()
        if "error" in message:
            raise Unavailable("guard", f"{command}: {message['error']}")
        return message

    async def _request_stop(
        self, command: str, fields: Mapping[str, Any], timeout_s: float
    ) -> ExitStatus | None:
        answer = await self._request(command, fields, timeout_s + KILL_TIMEOUT_S)
        return None if answer["last"] is None else _ended(answer["last"])


def _take_lock(state_dir: Path) -> int | None:
    flags = os.O_RDWR | os.O_CREAT | os.O_NOFOLLOW | os.O_CLOEXEC
    try:
        lock = os.open(state_dir / "guard.lock", flags, 0o600)
    except OSError as error:
        raise Unavailable("guard", f"{state_dir}/guard.lock: {error.strerror}") from error
    if not try_flock(lock):
        os.close(lock)
        return None
    return lock


def is_guard_running(state_dir: Path) -> bool:
    """True if a guard of `state_dir` is running or starting. Raises Refused."""
    try:
        lock = os.open(state_dir / "guard.lock", os.O_RDONLY | os.O_NOFOLLOW | os.O_CLOEXEC)
    except FileNotFoundError, NotADirectoryError:
        return False
    except OSError as error:
        raise file_error(error, f"could not open {error.filename}") from None
    try:
        return not try_flock(lock, shared=True)
    finally:
        os.close(lock)


def _lock_holder(state_dir: Path) -> str:
    with contextlib.suppress(OSError):
        return f"guard (pid {(state_dir / 'guard.lock').read_text().strip() or 'unknown'})"
    return "guard"


def _exit_message(state_dir: Path, code: int) -> str:
    with contextlib.suppress(OSError):
        lines = (state_dir / "guard.log").read_text(errors="replace").splitlines()
        return f"exited at startup with exit code {code}: {lines[-1] if lines else 'no message'}"
    return f"exited at startup with exit code {code}"


_spawned: list[subprocess.Popen[bytes]] = []


def _reap_spawned() -> None:
    _spawned[:] = [process for process in _spawned if process.poll() is None]


def _spawn(state_dir: Path, data_dir: Path, user: str | None, lock: int) -> subprocess.Popen[bytes]:
    command = [sys.executable, "-I", "-S", str(GUARD_SCRIPT)]
    command += ["--state-dir", str(state_dir.absolute()), "--data-dir", str(data_dir.absolute())]
    command += ["--lock-fd", str(lock)] + (["--user", user] if user is not None else [])
    flags = os.O_WRONLY | os.O_CREAT | os.O_APPEND | os.O_NOFOLLOW
    try:
        log = os.open(state_dir / "guard.log", flags, 0o600)
        try:
            process = subprocess.Popen(
                command,
                env={name: os.environ[name] for name in GUARD_ENV if name in os.environ},
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                cwd=state_dir,
                start_new_session=True,
                pass_fds=(lock,),
            )
        finally:
            os.close(log)
    except OSError as error:
        raise Unavailable("guard", f"could not start the guard: {error}") from error
    _spawned.append(process)
    return process

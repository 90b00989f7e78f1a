"""Keeps one process running: adopts it if it is running, and restarts it when it exits."""

import asyncio
import os
import signal
import subprocess
import time
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path

from pgregent.common.adapters.processes import pidfd_open, pidfd_send_signal
from pgregent.common.ports.time_limits import FACTOR_VARIABLE
from pgregent.common.utilities.asyncio_tasks import wait_at_most
from pgregent.member.config.lockfile import Lock, lock_holder, pass_lock, try_lock
from pgregent.setup.up.event_log import Emit, Event, own_event

EXIT_FAILED = 1
EXIT_BAD_INPUT = 2
_STABLE_AFTER_S = 2.0
_BACKOFF_FIRST_S = 0.1
_BACKOFF_MAX_S = 1.0
_LOG_BYTES_MAX = 20 << 20
_TAIL_BYTES = 8192


@dataclass(frozen=True, slots=True, kw_only=True)
class ProcessSpec:
    """A program to run. The supervisor takes `lock` and passes it to the process, which holds it
    until it exits. The lock file gives the pid to later supervisors. With `blocks_sigint`, the
    process starts with SIGINT blocked, and unblocks it once it can handle that signal."""

    name: str
    argv: tuple[str, ...]
    log: Path
    lock: Path
    cwd: Path = Path("/")
    blocks_sigint: bool = True


@dataclass(slots=True, kw_only=True)
class Supervised:
    """One supervised process. `run` returns when it will not be restarted again."""

    spec: ProcessSpec
    emit: Emit
    pid: int | None = None
    stopping: bool = False
    error: str | None = None
    stop_failure: str = ""
    """The error with which the process has ended after it was told to stop."""
    _pidfd: int = -1
    _log_start: int = 0
    _wake: asyncio.Event = field(default_factory=asyncio.Event)

    async def run(self) -> None:
        """Adopt or start the process, and restart it until `stopping`, or until exit code 2."""
        failures = 0
        while not self.stopping:
            started_at = time.monotonic()
            try:
                child = self._adopt_or_start()
            except OSError as error:
                self.emit(self._event("exited", f"could not be started: {error}", code=None))
                code = None
                why = ""
            else:
                code, why = await self._wait_for_exit(child)
            if code == EXIT_BAD_INPUT and not self.stopping:
                self.error = self._last_error()
                self.emit(self._event("exited", f"cannot start: {self.error}", code=code))
                return
            if self.stopping and code == EXIT_FAILED:
                self.stop_failure = self._last_error()
            failures = failures + 1 if time.monotonic() - started_at < _STABLE_AFTER_S else 0
            delay = min(_BACKOFF_MAX_S, _BACKOFF_FIRST_S * 2 ** (failures - 1)) if failures else 0
            if why:
                self.emit(self._event("exited", self._exit_message(why, delay), code=code))
            if not self.stopping and delay:
                await wait_at_most(self._wake, delay)

    def send(self, number: signal.Signals) -> None:
        """Send a signal to this process, never to a later one with the same pid."""
        if self._pidfd >= 0:
            with suppress(ProcessLookupError):
                pidfd_send_signal(self._pidfd, number)

    def stop(self, number: signal.Signals) -> None:
        """Signal the process to stop, and do not restart it."""
        self.stopping = True
        self._wake.set()
        self.send(number)

    def _adopt_or_start(self) -> subprocess.Popen[bytes] | None:
        # This is the agent's state directory. An operator may have moved it away together with the
        # data directory, to have the member recloned.
        self.spec.lock.parent.mkdir(mode=0o711, exist_ok=True)
        lock = try_lock(self.spec.lock)
        if lock is None:
            self._adopt()
            return None
        try:
            child = self._start(lock)
            pass_lock(lock, child.pid)
        finally:
            lock.release()
        self.pid = child.pid
        self._pidfd = pidfd_open(child.pid)
        self.emit(self._event("started", f"running as process {child.pid}"))
        return child

    def _adopt(self) -> None:
        """Supervise the process that holds the lock. Raises OSError if that process is exiting."""
        holder = lock_holder(self.spec.lock)
        if holder is None:
            raise ProcessLookupError(f"the process that held {self.spec.lock} is exiting")
        self._pidfd = pidfd_open(holder)
        if lock_holder(self.spec.lock) != holder:
            os.close(self._pidfd)
            self._pidfd = -1
            raise ProcessLookupError(f"process {holder}, which held {self.spec.lock}, has exited")
        self._log_start = _size(self.spec.log)
        self.pid = holder
        self.emit(self._event("started", f"adopted, running as process {holder}"))

    def _start(self, lock: Lock) -> subprocess.Popen[bytes]:
        if _size(self.spec.log) > _LOG_BYTES_MAX:
            self.spec.log.rename(self.spec.log.with_suffix(".log.1"))
        flags = os.O_WRONLY | os.O_APPEND | os.O_CREAT | os.O_CLOEXEC | os.O_NOFOLLOW
        log = os.open(self.spec.log, flags, 0o600)
        try:
            self._log_start = os.fstat(log).st_size
            # The child inherits the mask. Python could swallow a SIGINT during its startup.
            if self.spec.blocks_sigint:
                signal.pthread_sigmask(signal.SIG_BLOCK, {signal.SIGINT})
            return subprocess.Popen(
                self.spec.argv,
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                start_new_session=True,
                cwd=self.spec.cwd,
                pass_fds=(lock.fd,),
                env=_environment(),
            )
        finally:
            signal.pthread_sigmask(signal.SIG_UNBLOCK, {signal.SIGINT})
            os.close(log)

    async def _wait_for_exit(self, child: subprocess.Popen[bytes] | None) -> tuple[int | None, str]:
        """Wait until the process exits. Return its exit code, if known, and a description."""
        loop = asyncio.get_running_loop()
        gone = asyncio.Event()
        loop.add_reader(self._pidfd, gone.set)
        try:
            await gone.wait()
        finally:
            loop.remove_reader(self._pidfd)
            os.close(self._pidfd)
            self._pidfd = -1
        code = None if child is None else child.wait()
        match code:
            case None:
                return None, "process exited"
            case 0:
                return code, "process stopped"
            case negative if negative < 0:
                return code, f"process was killed by {signal.Signals(-negative).name}"
            case _:
                return code, f"process exited with code {code}: {self._last_error()}"

    def _exit_message(self, why: str, delay: float) -> str:
        if self.stopping:
            return why
        return f"{why}; restarting in {delay:g} s" if delay else f"{why}; restarting"

    def _last_error(self) -> str:
        """Return the last error in the process's log file, without the program's name."""
        try:
            with self.spec.log.open("rb") as file:
                size = file.seek(0, os.SEEK_END)
                file.seek(max(self._log_start, size - _TAIL_BYTES))
                text = file.read().decode(errors="replace")
        except OSError:
            text = ""
        marker = "pgregent: error: "
        if marker in text:
            return text.rpartition(marker)[2].strip()
        lines = text.strip().splitlines()
        return lines[-1].strip() if lines else f"no message in {self.spec.log}"

    def _event(self, kind: str, why: str, **fields: object) -> Event:
        return own_event(kind, why, process=self.spec.name, pid=self.pid, **fields)


def _environment() -> dict[str, str]:
    """Return the environment without settings, which would give all agents one name and port."""
    return {
        name: value
        for name, value in os.environ.items()
        if name == FACTOR_VARIABLE or not name.startswith(("PATRONI_", "PGREGENT_"))
    }


def _size(path: Path) -> int:
    try:
        return path.stat().st_size
    except OSError:
        return 0

"""Suspends the backends whose commits have waited long for a standby, and resumes each when
PostgreSQL ends its wait. The package `waiting_commits` says why, and has the agent's part.

The argument rests on SyncRepWaitForLSN in PostgreSQL's syncrep.c, and on proc(5):

- A backend's title ends with "waiting for LSN" during that function's loop. The loop takes
  SyncRepLock to cancel the wait, but holds no lightweight lock while it sleeps on its latch. So a
  backend stays suspended only if it has stopped in that sleep, and is otherwise resumed at once.
- Whoever releases the commit, at whatever level of synchronous_commit, first marks the wait as
  complete, and then sets the latch by sending SIGURG. That signal stays pending in a stopped
  process, where it can be read without a connection to the server, and without the agent.
- A resumed backend checks for a complete wait first, then for a termination, which reports no
  success, and only then for a cancel request.

This runs in a thread, because reading a title can wait for a hanging disk, and the guard's loop has
deadlines to keep. Times are seconds on CLOCK_BOOTTIME.
"""

import contextlib
import os
import re
import signal
import threading
from collections.abc import Callable

from .system import boottime

LOOK_AFTER_S = 0.2
"""The age of the agent's report at which the looks at all titles begin."""
LOOK_EVERY_S = 0.03
"""The shortest pause between two looks at all titles."""
SUSPEND_AFTER_S = 0.2
"""A backend is suspended once it may have waited this long. The rest of the manual's 0.3 s is for
many backends and a busy host."""
CHECK_EVERY_S = 0.01
"""The pause between checks of the known waits. No wait is suspended in the turn that finds it, so
that a late report of the agent delays no commit of a healthy cluster."""
LONGEST_PAUSE_S = 0.06
"""The longest pause that the thread takes because its turns are long."""
RETRY_AFTER_S = 0.001
"""The pause before another attempt to suspend a backend that has not stopped on its latch."""
QUICK_ATTEMPTS = 100
"""How many attempts to suspend a backend follow each other quickly. One that gets many signals
can need several until it stops on its latch."""
NICENESS = -10
"""The thread's priority, if the guard may raise it: busy backends must not starve the thread."""
HANGS_AFTER_S = 30.0
"""A turn of the thread that takes longer than this is reported as hanging."""

_WAITING = re.compile(rb"postgres: .* waiting for [0-9A-F]+/[0-9A-F]+", re.DOTALL)
_NO_TIMEOUT = 0xFFFFFFFF


def _mask(*numbers: int) -> int:
    return sum(1 << number - 1 for number in numbers)


_LATCH = _mask(signal.SIGURG)
_TERMINATION = _mask(signal.SIGTERM, signal.SIGQUIT)
_HANDLED = _TERMINATION | _mask(
    signal.SIGINT, signal.SIGALRM, signal.SIGHUP, signal.SIGUSR1, signal.SIGUSR2
)


def _read(pid: int, name: str) -> bytes:
    """Return a process's file in /proc. Raises OSError."""
    with open(f"/proc/{pid}/{name}", "rb", buffering=0) as file:
        return file.read(8192)


def _field(status: bytes, name: bytes) -> bytes:
    return status.partition(b"\n" + name + b":\t")[2].partition(b"\n")[0]


def is_stopped(status: bytes) -> bool:
    return _field(status, b"State").startswith(b"T")


def has_wait_ended(status: bytes) -> bool:
    """True if the latch was set, or a termination is pending."""
    pending = int(_field(status, b"ShdPnd"), 16) | int(_field(status, b"SigPnd"), 16)
    return bool(pending & (_LATCH | _TERMINATION))


def is_outside_handlers(status: bytes) -> bool:
    """True if no signal is being handled, and SIGURG will stay pending. The kernel blocks a signal
    while its handler runs, and no longer shows it as pending."""
    return int(_field(status, b"SigBlk"), 16) & (_LATCH | _HANDLED) == _LATCH


def endless_wait_descriptor(system_call: bytes) -> int | None:
    """Return the first argument of what can be epoll_wait without a timeout. The numbers of system
    calls differ between architectures, so the caller checks the descriptor instead."""
    _, *arguments = system_call.split()
    if len(arguments) < 6 or int(arguments[3], 16) & _NO_TIMEOUT != _NO_TIMEOUT:
        return None
    return int(arguments[0], 16)


def is_latch_set_descriptor(fdinfo: bytes) -> bool:
    """True for an epoll instance with only the latch and the postmaster's pipe. A backend that
    waits for its client uses another one, which also has the socket."""
    return fdinfo.count(b"\ntfd:") == 2


def _title(pid: int) -> bytes:
    """Return a process's title; empty if it has ended."""
    try:
        return _read(pid, "cmdline").rstrip(b"\0 ")
    except OSError:
        return b""


class Wait:
    """One commit's wait. The title names its LSN, and so tells it from the backend's next wait."""

    def __init__(self, pid: int, title: bytes, began_after: float) -> None:
        self.pid = pid
        self.title = title
        self.began_after = began_after
        self.attempts = 0
        self.verified_after: bytes | None = None
        """The backend's number of voluntary context switches when it was found on its latch."""

    @property
    def is_urgent(self) -> bool:
        return self.verified_after is None and 0 < self.attempts < QUICK_ATTEMPTS

    def verify(self, status: bytes) -> bool:
        """Like `sleeps_on_latch`, but cheap if the backend has not run since the last call.
        Somebody else may have resumed it, and stopped it elsewhere."""
        switches = _field(status, b"voluntary_ctxt_switches")
        if switches != self.verified_after:
            self.verified_after = switches if self.sleeps_on_latch(status) else None
        return self.verified_after is not None

    def sleeps_on_latch(self, status: bytes) -> bool:
        """True if the stopped backend is in this wait's sleep. Raises OSError."""
        if not is_outside_handlers(status) or _title(self.pid) != self.title:
            return False
        descriptor = endless_wait_descriptor(_read(self.pid, "syscall"))
        if descriptor is None:
            return False
        return is_latch_set_descriptor(_read(self.pid, f"fdinfo/{descriptor}"))


class WaitingCommits:
    """Watches one server. `backends` lists the postmaster's children, and `prepare_thread` gives
    the calling thread the right to inspect them."""

    def __init__(
        self,
        postmaster: int,
        backends: Callable[[int], list[int]],
        prepare_thread: Callable[[], None],
    ) -> None:
        self._postmaster = postmaster
        self._backends = backends
        self._prepare_thread = prepare_thread
        self._settled_at: float | None = None
        self._looked_at = 0.0
        self._seen: dict[int, Wait] = {}
        self._suspended: dict[int, Wait] = {}
        self._lock = threading.Lock()
        """Guards `_suspended` and `_may_resume`, and is never held while a file is read."""
        self._may_resume = True
        self._has_ended = False
        self._news = threading.Event()
        self._thread: threading.Thread | None = None
        self._busy_since: float | None = None
        self._error = ""

    # The guard's loop calls these.

    def set_settled(self, at: float | None) -> None:
        """Note that no commit still waits that began to wait before `at`. With None, commits wait
        for no standby. If no later time follows, the thread looks for waiting commits itself."""
        self._settled_at = at
        self._news.set()
        if self._thread is None and at is not None:
            thread = threading.Thread(target=self._run, daemon=True)
            thread.start()
            self._thread = thread

    @property
    def problem(self) -> str:
        """Why waiting commits may not be suspended; empty if they are."""
        since = self._busy_since
        if since is not None and boottime() - since > HANGS_AFTER_S:
            return "reading the backends' titles hangs"
        return self._error

    def forbid_resuming(self) -> None:
        """Resume no backend from now on, because the whole server is being suspended or killed."""
        with self._lock:
            self._may_resume = False

    def allow_resuming(self) -> frozenset[int]:
        """Return the backends that have to stay suspended when the server resumes."""
        with self._lock:
            self._may_resume = True
            return frozenset(self._suspended)

    def end(self) -> None:
        """End the thread, because the postmaster has exited."""
        self._has_ended = True
        self._news.set()

    # The thread

    def _run(self) -> None:
        with contextlib.suppress(PermissionError):
            os.setpriority(os.PRIO_PROCESS, threading.get_native_id(), NICENESS)
        self._prepare_thread()
        try:
            _read(self._postmaster, "syscall")
        except OSError as error:
            self._error = (
                f"the guard cannot read {error.filename} ({error.strerror}); "
                "allow that, as with kernel.yama.ptrace_scope = 1, and restart PostgreSQL"
            )
            return
        while not self._has_ended:
            self._news.clear()
            self._busy_since = began = boottime()
            try:
                self._suspend_old_waits()
                self._check_suspended()
                self._look_if_due()
            except Exception as error:  # Without this thread, no backend would be resumed.
                self._error = f"a bug in pgregent: {error!r}"
            self._busy_since = None
            self._news.wait(self._pause(boottime() - began))

    def _next_look(self) -> float | None:
        settled_at = self._settled_at
        if settled_at is None:
            return None
        return max(settled_at + LOOK_AFTER_S, self._looked_at + LOOK_EVERY_S)

    def _pause(self, worked: float) -> float | None:
        """Return the seconds until the next turn. Many backends make the turns long, and the pauses
        then grow too, as far as the promised time allows."""
        pauses: list[float] = []
        if (next_look := self._next_look()) is not None:
            pauses.append(next_look - boottime())
        if waits := (*self._seen.values(), *self._suspended.values()):
            is_urgent = self._may_resume and any(wait.is_urgent for wait in waits)
            pauses.append(RETRY_AFTER_S if is_urgent else CHECK_EVERY_S)
        is_settled = not self._seen and RETRY_AFTER_S not in pauses
        rest = min(2 * worked, LONGEST_PAUSE_S) if is_settled else min(worked / 2, CHECK_EVERY_S)
        return max(min(pauses), rest) if pauses else None

    def _look_if_due(self) -> None:
        """Read the titles of all backends, and note the new waits."""
        now = boottime()
        next_look = self._next_look()
        if next_look is None or now < next_look:
            return
        began_after = max(self._looked_at, self._settled_at or 0.0)
        self._looked_at = now
        for pid in self._backends(self._postmaster):
            if pid in self._suspended or not _WAITING.fullmatch(title := _title(pid)):
                continue
            if pid not in self._seen or self._seen[pid].title != title:
                self._seen[pid] = Wait(pid, title, began_after)

    def _suspend_old_waits(self) -> None:
        for wait in list(self._seen.values()):
            if boottime() - wait.began_after >= SUSPEND_AFTER_S:
                del self._seen[wait.pid]
                if _title(wait.pid) == wait.title:
                    self._suspend(wait)

    def _suspend(self, wait: Wait) -> None:
        wait.attempts += 1
        wait.verified_after = None
        with self._lock, contextlib.suppress(ProcessLookupError):
            os.kill(wait.pid, signal.SIGSTOP)
            self._suspended[wait.pid] = wait

    def _check_suspended(self) -> None:
        for wait in list(self._suspended.values()):
            if not self._must_stay_suspended(wait):
                self._resume(wait)

    def _must_stay_suspended(self, wait: Wait) -> bool:
        try:
            status = _read(wait.pid, "status")
            if has_wait_ended(status):
                return False
            if not is_stopped(status):
                # It has had no CPU time since the signal, or somebody else has resumed it.
                self._suspend(wait)
                return True
            return wait.verify(status)
        except FileNotFoundError, ProcessLookupError:
            return False
        except OSError:  # A lack of memory or descriptors does not show that the wait has ended.
            return wait.verified_after is not None

    def _resume(self, wait: Wait) -> None:
        """Resume a backend. If its commit still waits, the next turn suspends it again."""
        with self._lock:
            if self._may_resume:
                del self._suspended[wait.pid]
                self._seen[wait.pid] = wait
                with contextlib.suppress(ProcessLookupError):
                    os.kill(wait.pid, signal.SIGCONT)

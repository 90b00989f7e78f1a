"""Starts, suspends and ends the server's processes, and enforces their deadline."""

import contextlib
import os
import selectors
import signal
lazy from typing import Any

from .clients import Clients, Connection
from .launch import Account, Launch, exec_postmaster
from .log import Log
from .protocol import RequestError
from .suspension import WaitingCommits
from .system import boottime, children, descendants, signal_descendants
from .watchdog import Watchdog

STOP_SIGNALS = {"smart": signal.SIGTERM, "fast": signal.SIGINT, "immediate": signal.SIGQUIT}
"""The signal that asks the postmaster for each mode of shutdown."""
_SWEEP_FIRST_S = 0.002
"""The first pause before SIGKILL is sent again to the processes that are left. It then doubles."""
_SWEEP_MAX_S = 0.1
"""The longest pause before SIGKILL or SIGSTOP is sent again to all processes."""
_LOG_COLLECTOR_GRACE_S = 0.1
"""How long the logging collector may write its last lines after the postmaster's clean exit."""


class Server:
    """The server that the guard owns. It can be started again once no process of it is left."""

    def __init__(
        self, account: Account | None, selector: selectors.BaseSelector, clients: Clients, log: Log
    ) -> None:
        self.account = account
        self.selector = selector
        self.clients = clients
        self.log = log
        self.start = 0
        """The number of the latest start, by which requests and events name a server."""
        self.postmaster: int | None = None
        self.argv: list[str] = []
        self.last: dict[str, Any] | None = None
        """How the last postmaster has ended."""
        self.cause: str | None = None
        """Why the guard itself has ended the running server."""
        self.empty = True
        """Whether no process of the server is left."""
        self.killing = False
        self.is_last = False
        """Whether the guard starts no further server, and quits once this one is `empty`."""
        self.sweep_at = 0.0
        """When all processes get their SIGKILL or SIGSTOP again."""
        self.sweep_delay_s = _SWEEP_FIRST_S
        self.stop_by: float | None = None
        """When a shutdown has taken too long, and the server is killed."""
        self.deadline: float | None = None
        self.grace: tuple[Connection, float] | None = None
        """The agent that has set the deadline, and how long after it the server may be resumed."""
        self.suspend_at: float | None = None
        """The end of the short lease."""
        self.suspended_since: float | None = None
        self.commits = WaitingCommits(0, children, self.prepare_thread)
        """The waiting commits of the latest start."""
        self.device: tuple[str, int] | None = None
        """The path and the shortest timeout of the watchdog device, which a deadline arms."""
        self.watchdog: Watchdog | None = None
        self.reset_by = 0.0
        """When the device must have reset the machine, if the guard hangs."""
        self.starting: tuple[Connection, Any] | None = None
        """The request to answer after the postmaster's exec."""
        self.exec_pipe: int | None = None
        """The pipe that the postmaster's exec closes."""
        self.stopping: list[tuple[Connection, Any]] = []
        """The requests to answer once no process is left."""

    def broadcast(self, event: str, **fields: object) -> None:
        """Send an event about this server to all clients, and log it."""
        self.clients.broadcast({"event": event, "start": self.start, **fields})
        self.log.add(event, start=self.start, **fields)

    # The processes

    def launch(self, launch: Launch) -> None:
        """Fork the postmaster. `on_exec` learns whether it has started. Raises OSError."""
        self.log.add("start", start=self.start + 1, argv=launch.argv)
        self.log.flush()
        reader, writer = os.pipe2(os.O_CLOEXEC | os.O_NONBLOCK)
        guard_pid = os.getpid()
        try:
            pid = os.fork()
            if pid == 0:
                exec_postmaster(launch, self.account, guard_pid, writer)
        except OSError:
            os.close(reader)
            raise
        finally:
            os.close(writer)
        self.start += 1
        self.argv = launch.argv
        self.postmaster = pid
        self.commits = WaitingCommits(pid, children, self.prepare_thread)
        self.cause = None
        self.empty = self.killing = False
        self.exec_pipe = reader
        self.selector.register(reader, selectors.EVENT_READ, self.on_exec)

    def prepare_thread(self) -> None:
        """Let the calling thread inspect the server's processes."""
        if self.account is not None:
            self.account.inspect_as_user()

    def on_exec(self) -> None:
        """Answer `start` once the child's exec has succeeded or failed."""
        assert self.exec_pipe is not None
        try:
            problem = os.read(self.exec_pipe, 4096).decode()
        except BlockingIOError:
            return
        self.selector.unregister(self.exec_pipe)
        os.close(self.exec_pipe)
        self.exec_pipe = None
        if self.starting is not None:
            connection, request = self.starting
            self.starting = None
            answer: dict[str, Any] = {"ok": True, "start": self.start, "pid": self.postmaster}
            connection.send({"id": request, **({"error": problem} if problem else answer)})
        if problem:
            self.log.add("start failed", start=self.start, reason=problem)

    def reap(self) -> None:
        """Collect the children that have ended, and notice when none is left."""
        while not self.empty:
            try:
                pid, status = os.waitpid(-1, os.WNOHANG)
            except ChildProcessError:
                self.on_empty()
                return
            if pid == 0:
                return
            if pid == self.postmaster:
                self.on_exited(status)

    def on_exited(self, status: int) -> None:
        """Report the postmaster's exit, and have the rest of its processes killed."""
        if self.exec_pipe is not None:
            self.on_exec()
        code = os.waitstatus_to_exitcode(status)
        ended = {"code": code, "signal": None} if code >= 0 else {"code": None, "signal": -code}
        self.postmaster = None
        self.commits.end()
        self.last = {"start": self.start, "cause": self.cause, **ended}
        if code == 0 and not self.killing:
            self.sweep_at = boottime() + _LOG_COLLECTOR_GRACE_S
            self.killing = True
        else:
            self.kill_all(self.cause)
        self.broadcast("exited", cause=self.cause, **ended)

    def on_empty(self) -> None:
        """Report that no process is left, and forget the times that applied to them."""
        self.empty = True
        self.killing = False
        self.stop_by = self.suspend_at = self.suspended_since = None
        self.set_deadline(None)
        self.broadcast("empty")
        self.answer_stopping()

    def answer_stopping(self) -> None:
        """Answer the requests to stop or kill the server, if no process is left."""
        if self.empty:
            stopping = self.stopping
            self.stopping = []
            for connection, request in stopping:
                connection.send({"id": request, "ok": True, "stopped": True, "last": self.last})

    def begin_stop(self, mode: str, timeout_s: float) -> None:
        """Ask the postmaster to shut down, and have the server killed after the timeout."""
        if self.empty or self.killing:
            return
        by = boottime() + timeout_s
        self.stop_by = by if self.stop_by is None else min(by, self.stop_by)
        self.cause = f"stop {mode}"
        self.signal_postmaster(STOP_SIGNALS[mode])

    def signal_postmaster(self, number: int) -> None:
        """Send a signal to the postmaster. Raises RequestError if none runs."""
        if self.postmaster is None:
            raise RequestError("no postmaster is running")
        os.kill(self.postmaster, number)

    def kill_all(self, cause: str | None) -> None:
        """Begin to kill all processes. The first cause is the one that is reported."""
        if not self.killing:
            self.cause = cause
        self.killing = True
        self.sweep_delay_s = _SWEEP_FIRST_S
        self.commits.forbid_resuming()
        if self.postmaster is not None:
            # A subscription's worker that saw the postmaster die would stop waiting for the
            # standbys, and confirm its rows to the publisher.
            signal_descendants(signal.SIGSTOP)
        self.sweep()

    def sweep(self) -> None:
        """Send SIGKILL to all processes, and plan to repeat that."""
        signal_descendants(signal.SIGKILL)
        self.sweep_at = boottime() + self.sweep_delay_s
        self.sweep_delay_s = min(2 * self.sweep_delay_s, _SWEEP_MAX_S)

    # The deadline

    def next_due(self) -> float | None:
        """Return when `enforce` has something to do; None if only a command can change that."""
        if self.killing:
            return self.sweep_at
        times = (self.kill_at(), self.next_suspend(), self.stop_by)
        return min((at for at in times if at is not None), default=None)

    def enforce(self) -> None:
        """Suspend or kill the server if that is due, and feed the watchdog."""
        now = boottime()
        if self.killing:
            if now >= self.sweep_at:
                self.sweep()
        elif (kill_at := self.kill_at()) is not None and now >= kill_at:
            self.kill_all("deadline")
            self.broadcast("deadline", deadline=self.deadline)
        elif self.stop_by is not None and now >= self.stop_by:
            self.kill_all("stop timeout")
        elif (suspend_at := self.next_suspend()) is not None and now >= suspend_at:
            self.suspend()
        self.feed_watchdog()

    def set_deadline(self, deadline: float | None, reset_by: float = 0.0) -> None:
        """Set the deadline. The watchdog device, if any, is armed as long as there is one."""
        if deadline is not None and self.device is not None and self.watchdog is None:
            self.watchdog = Watchdog(*self.device)
        elif deadline is None and self.watchdog is not None:
            self.watchdog.close()
            self.watchdog = None
        self.reset_by = reset_by
        self.deadline = deadline
        self.grace = None

    def feed_watchdog(self) -> bool:
        """Have the machine reset by `reset_by`, should the guard hang from now on. Return False if
        the device has failed."""
        if self.watchdog is None or self.deadline is None:
            return True
        now = boottime()
        # The agent leaves the device's shortest timeout between the deadline and `reset_by`. After
        # the deadline, only a suspension postpones the reset: a server that is being killed must be
        # gone in time.
        if now >= self.deadline and (self.suspended_since is None or self.killing):
            return True
        return self.watchdog.postpone_reset(self.reset_by - now)

    def kill_at(self) -> float | None:
        """Return when SIGKILL is due because of the deadline."""
        if self.deadline is None or self.grace is None:
            return self.deadline
        # After its deadline, a server stays suspended for the grace period, but only while the
        # agent that could resume it is connected.
        agent, seconds = self.grace
        return self.deadline if agent.closed else self.deadline + seconds

    def runs_until(self) -> float | None:
        """Return the earlier of the deadline and the end of the short lease."""
        return min((at for at in (self.suspend_at, self.deadline) if at is not None), default=None)

    def next_suspend(self) -> float | None:
        """Return when SIGSTOP is due."""
        # It is repeated during a suspension, because somebody else may send SIGCONT.
        return self.runs_until() if self.suspended_since is None else self.sweep_at

    def suspend(self) -> None:
        """Stop all processes with SIGSTOP, and report the beginning of a suspension."""
        began = boottime()
        self.commits.forbid_resuming()
        signal_descendants(signal.SIGSTOP)
        self.sweep_at = boottime() + _SWEEP_MAX_S
        if self.suspended_since is None:
            self.suspended_since = began
            self.broadcast("suspended")

    def resume(self) -> None:
        """Resume a suspended server if it may run, and report the suspension's length."""
        since = self.suspended_since
        until = self.runs_until()
        if since is None or (until is not None and until <= boottime()):
            return
        self.suspended_since = None
        # All are listed first: a resumed parent may exit, and its children would be missed.
        processes = descendants()
        waiting = self.commits.allow_resuming()
        for pid in processes:
            if pid not in waiting:
                with contextlib.suppress(OSError):
                    os.kill(pid, signal.SIGCONT)
        self.broadcast("resumed", suspended_for=boottime() - since)

"""The guard: the process that owns one PostgreSQL server and stops it at the agent's deadline.
It suspends the server with SIGSTOP, which keeps the sessions, or kills it.

Run as `python -I -S run_guard.py --state-dir DIR --data-dir DATA [--user NAME]`; it imports
only waiting_commits/suspension.py of pgregent. The guard is the postmaster's parent and a
subreaper, so every orphan of the server becomes its child. Once waitpid says that the guard has no
children (ECHILD), no process of the server is left. The guard makes no remote call, and while a
server runs it touches no file: a frozen disk cannot keep it from killing the server in time.

Protocol: JSON lines on the Unix socket DIR/guard.sock; the first line of either side is
{"version", "min_version"}. Requests {"id", "command", …} get {"id", "ok": true, …} or
{"id", "error"}; events have "event" and go to every connection. A new connection gets the event
"suspended" too, if the server is suspended. Unknown fields and events are ignored.
Exit codes: 0 quit, 2 bad usage, 3 another guard holds DIR/guard.lock. Times in seconds; deadlines
on CLOCK_BOOTTIME, which runs on while the machine is suspended.
"""

import contextlib
import ctypes
import errno
import fcntl
import json
import os
import pwd
import selectors
import signal
import socket
import struct
import sys
import time

TYPE_CHECKING = False  # typing itself would cost half a megabyte
if TYPE_CHECKING:
    from typing import Any, NoReturn

    from pgregent.member.server.waiting_commits.suspension import WaitingCommits
else:  # Importing the package would cost several megabytes.
    sys.path.append(os.path.join(os.path.dirname(os.path.dirname(__file__)), "waiting_commits"))
    from suspension import WaitingCommits

VERSION = 1
MIN_VERSION = 1
LINE_LIMIT_BYTES = 1 << 20  # argv and environment are the largest request
OUTBOX_LIMIT_BYTES = 1 << 18
CONNECTION_LIMIT = 32
WAKE_AT_LEAST_S = 0.25  # select's clock stands still while the machine is suspended
SWEEP_FIRST_S = 0.002
SWEEP_MAX_S = 0.1
LOG_MAX_BYTES = 5_000_000  # each start adds to guard.log, and starts may fail for months
LOG_COLLECTOR_GRACE_S = 0.1  # after a clean exit the log collector still writes its last lines
IDLE_QUIT_S = 60.0
STOP_TIMEOUT_MAX_S = 86400.0
PR_SET_PDEATHSIG = 1
PR_SET_CHILD_SUBREAPER = 36
MCL_CURRENT = 1
MCL_FUTURE = 2
MCL_ONFAULT = 4
STOP_SIGNALS = {"smart": signal.SIGTERM, "fast": signal.SIGINT, "immediate": signal.SIGQUIT}
WATCHDOG_MAX_S = 3600  # the longest failover timeout
WDIOC_SETTIMEOUT = 0xC0045706  # linux/watchdog.h
FORWARDED_SIGNALS = {"HUP": signal.SIGHUP, "USR1": signal.SIGUSR1}

libc = ctypes.CDLL(None, use_errno=True)


class RequestError(Exception):
    """A rejected request. The text is sent to the client."""


def boottime() -> float:
    return time.clock_gettime(time.CLOCK_BOOTTIME)


def prctl(option: int, value: int) -> None:
    if libc.prctl(option, value, 0, 0, 0) != 0:
        raise OSError(ctypes.get_errno(), f"prctl({option}) failed")


def children_by_task(pid: int) -> list[int]:
    found: list[int] = []
    try:
        for task in os.listdir(f"/proc/{pid}/task"):
            with open(f"/proc/{pid}/task/{task}/children", "rb") as file:
                found += map(int, file.read().split())
    except OSError:
        pass  # the process is gone, and its children are the guard's now
    return found


def children_by_stat(pid: int) -> list[int]:
    """Return the children of `pid`, also on kernels without CONFIG_PROC_CHILDREN."""
    found: list[int] = []
    for name in os.listdir("/proc"):
        if not name.isdigit():
            continue
        try:
            with open(f"/proc/{name}/stat", "rb") as file:
                parent = int(file.read().rpartition(b")")[2].split()[1])
        except OSError:
            continue
        if parent == pid:
            found.append(int(name))
    return found


HAS_CHILDREN_FILE = os.path.exists(f"/proc/self/task/{os.getpid()}/children")
children = children_by_task if HAS_CHILDREN_FILE else children_by_stat


def descendants() -> list[int]:
    """Return all descendants, parents before their children."""
    seen: dict[int, None] = {}
    stack = children(os.getpid())
    while stack:
        pid = stack.pop()
        if pid not in seen:
            seen[pid] = None
            stack += children(pid)
    return list(seen)


def signal_descendants(number: int) -> None:
    # Parents first, and their children are read after the signal: a killed or stopped parent forks
    # and reaps no child, so no process is missed, and no pid that is read here can belong to a new
    # process by then. Reading is the slow part, so a whole generation is signalled before it.
    seen: set[int] = set()
    generation = set(children(os.getpid()))
    while generation:
        for pid in generation:
            # The process is gone, or the guard may not kill it and will never report "empty".
            with contextlib.suppress(OSError):
                os.kill(pid, number)
        seen |= generation
        generation = {child for pid in generation for child in children(pid)} - seen


def ignore_signal(number: int, frame: object) -> None:
    """Do nothing. Python writes only signals that have a handler to the wakeup descriptor."""


class Connection:
    """One client. Nothing here ever blocks; a client that does not read is dropped."""

    def __init__(self, sock: socket.socket) -> None:
        sock.setblocking(False)
        self.sock = sock
        self.inbox = bytearray()
        self.outbox = bytearray()
        self.greeted = False
        self.closed = False

    def receive(self) -> list[bytes]:
        """Return the complete lines received. Set `closed` on EOF or an overlong line."""
        try:
            data = self.sock.recv(65536)
        except BlockingIOError:
            return []
        except OSError:
            data = b""
        self.inbox += data
        *lines, rest = bytes(self.inbox).split(b"\n")
        self.inbox[:] = rest
        self.closed = self.closed or not data or len(rest) > LINE_LIMIT_BYTES
        return lines

    def send(self, message: dict[str, Any]) -> None:
        self.outbox += json.dumps(message).encode() + b"\n"
        self.flush()
        self.closed = self.closed or len(self.outbox) > OUTBOX_LIMIT_BYTES

    def flush(self) -> None:
        try:
            while self.outbox and not self.closed:
                del self.outbox[: self.sock.send(self.outbox)]
        except BlockingIOError:
            pass
        except OSError:
            self.closed = True


def parse(line: bytes) -> dict[str, Any]:
    try:
        message: Any = json.loads(line)
    except (ValueError, RecursionError) as error:
        raise RequestError(f"not a JSON line: {error}") from None
    kind: Any = message.__class__
    if kind is not dict:
        raise RequestError(f"the request must be a JSON object, not {kind.__name__}")
    return message


def field_text(message: dict[str, Any], name: str) -> str:
    value = message.get(name)
    if not isinstance(value, str) or not value or "\0" in value:
        raise RequestError(f"{name}: found {value!r}, expected a string")
    return value


def field_seconds(message: dict[str, Any], name: str, highest: float) -> float:
    value: Any = message.get(name)
    if type(value) not in (int, float) or not 0 <= value <= highest:  # NaN fails this, too
        raise RequestError(f"{name}: found {value!r}, expected seconds from 0 to {highest:g}")
    return float(value)


def is_text(value: Any) -> bool:
    return type(value) is str and "\0" not in value


def field_texts(message: dict[str, Any], name: str) -> list[str]:
    values: Any = message.get(name)
    kind: Any = values.__class__
    if kind is not list or not values or not all(map(is_text, values)):
        raise RequestError(f"{name}: found {kind.__name__}, expected a list of strings")
    return values


def field_environment(message: dict[str, Any]) -> dict[str, str]:
    values: Any = message.get("env")
    kind: Any = values.__class__
    if kind is not dict or not all(map(is_text, values.values())):
        raise RequestError("env: expected an object of strings")  # its content may be secret
    return values


class Account:
    """The operating system's user that PostgreSQL runs as."""

    def __init__(self, name: str) -> None:
        entry = pwd.getpwnam(name)
        self.uid = entry.pw_uid
        self.gid = entry.pw_gid
        self.groups = os.getgrouplist(name, entry.pw_gid)

    def switch_user(self) -> None:
        if os.geteuid() != self.uid:
            os.setgroups(self.groups)
            os.setgid(self.gid)
            os.setuid(self.uid)

    def inspect_as_user(self) -> None:
        """Let the calling thread read all that /proc shows of this user's processes. In a
        container, root usually lacks the capability for that."""
        libc.setfsgid(self.gid)
        libc.setfsuid(self.uid)


class Launch:
    """The fields of the `start` command."""

    def __init__(self, message: dict[str, Any]) -> None:
        self.argv = field_texts(message, "argv")
        self.env = field_environment(message)
        self.cwd = field_text(message, "cwd")
        self.log_file = field_text(message, "log_file")


def exec_postmaster(
    launch: Launch, account: Account | None, guard_pid: int, error_pipe: int
) -> NoReturn:
    """In the forked child, exec the postmaster, or write the reason for failure to the pipe."""
    step = "signals"
    try:
        signal.set_wakeup_fd(-1)
        for number in signal.valid_signals() - {signal.SIGKILL, signal.SIGSTOP}:
            signal.signal(number, signal.SIG_DFL)
        signal.pthread_sigmask(signal.SIG_SETMASK, ())
        os.setsid()
        step = "user"
        if account is not None:
            account.switch_user()
        step = "parent"
        # If the guard dies, nothing enforces the deadline: the kernel then orders an immediate
        # shutdown. SIGKILL would leave busy sessions to commit later. A change of the user would
        # clear this setting, so it comes after that.
        prctl(PR_SET_PDEATHSIG, signal.SIGQUIT)
        if os.getppid() != guard_pid:
            os._exit(127)
        step = f"cwd {launch.cwd}"
        os.chdir(launch.cwd)
        step = f"log_file {launch.log_file}"
        # Opened as PostgreSQL's user: that user may own the folder and plant a link there.
        log = os.open(launch.log_file, os.O_WRONLY | os.O_APPEND | os.O_CREAT, 0o600)
        os.dup2(os.open(os.devnull, os.O_RDONLY), 0)
        os.dup2(log, 1)
        os.dup2(log, 2)
        step = f"argv {launch.argv[0]}"
        os.execve(launch.argv[0], launch.argv, launch.env)
    except BaseException as error:
        os.write(error_pipe, f"{step}: {error}".encode(errors="replace")[:4096])
    finally:
        os._exit(127)


class Watchdog:
    """A device that resets the machine unless it gets a keepalive within its timeout. That is in
    whole seconds, and setting it is a keepalive too. A driver may refuse a value, or round it."""

    def __init__(self, device: str, shortest_s: int) -> None:
        self.shortest_s = shortest_s
        self.asked_s = self.timeout_s = 0
        self.refused: set[int] = set()  # timeouts that the driver has refused or rounded up
        self.limit_s: int | None = None  # the timeout, while the driver keeps it below the wish
        self.fd = os.open(device, os.O_WRONLY | os.O_CLOEXEC)
        try:
            self.set_timeout(shortest_s)
            if self.timeout_s > shortest_s:
                raise RequestError(f"{device} has no timeout as short as {shortest_s} s")
        except BaseException:
            self.close()
            raise

    def set_timeout(self, seconds: int) -> None:
        try:
            set_to = fcntl.ioctl(self.fd, WDIOC_SETTIMEOUT, struct.pack("i", seconds))
        except OSError as error:
            if error.errno != errno.EINVAL:  # The driver may have either timeout now.
                self.asked_s = 0
                self.timeout_s = max(self.timeout_s, seconds)
            raise
        self.asked_s = seconds
        self.timeout_s = struct.unpack("i", set_to)[0]

    def longest_up_to(self, seconds: int) -> int:
        """Return the longest timeout that is not known to be refused."""
        while seconds in self.refused:
            seconds -= 1
        return seconds

    def fit_timeout(self, at_most_s: int) -> None:
        """Set the longest timeout that the driver has, up to `at_most_s`. Raises OSError."""
        seconds = self.longest_up_to(at_most_s)
        while seconds != self.asked_s or self.timeout_s > seconds:
            try:
                self.set_timeout(seconds)
            except OSError as error:
                if error.errno != errno.EINVAL:
                    raise
            if seconds == self.shortest_s or self.timeout_s <= seconds == self.asked_s:
                break
            self.refused.add(seconds)
            seconds = self.longest_up_to(seconds)
        # The wish alternates between two values, as the lease runs down and is renewed.
        is_limited = self.timeout_s < at_most_s or at_most_s - 1 in self.refused
        limit_s = min(self.timeout_s, self.longest_up_to(at_most_s - 1))
        self.limit_s = limit_s if is_limited else None

    def postpone_reset(self, seconds: float) -> bool:
        """Have the reset come within `seconds`, or after the shortest timeout, but as late as
        possible. If that fails, return False; the previous countdown then goes on."""
        at_most_s = max(self.shortest_s, int(min(seconds, WATCHDOG_MAX_S)))
        with contextlib.suppress(OSError):  # the guard's own work goes on without the device
            self.fit_timeout(at_most_s)
        return self.timeout_s <= at_most_s and self.write(b"1")

    def write(self, letter: bytes) -> bool:
        try:
            return os.write(self.fd, letter) > 0
        except OSError:
            return False

    def close(self) -> None:
        self.write(b"V")  # The "magic close": only after it does closing disarm the device.
        os.close(self.fd)


class Guard:
    def __init__(self, data_dir: str, account: Account | None, listener: socket.socket) -> None:
        self.data_dir = data_dir
        self.account = account
        self.listener = listener
        self.selector = selectors.DefaultSelector()
        self.connections: set[Connection] = set()
        self.wakeup, wakeup_writer = os.pipe2(os.O_CLOEXEC | os.O_NONBLOCK)
        signal.set_wakeup_fd(wakeup_writer, warn_on_full_buffer=False)
        self.start = 0
        self.postmaster: int | None = None
        self.argv: list[str] = []
        self.last: dict[str, Any] | None = None
        self.cause: str | None = None  # why the guard itself ended the running server
        self.empty = True
        self.killing = False
        self.sweep_at = 0.0
        self.sweep_delay_s = SWEEP_FIRST_S
        self.deadline: float | None = None
        self.grace: tuple[Connection, float] | None = None  # see kill_at
        self.suspend_at: float | None = None
        self.suspended_since: float | None = None
        self.commits = WaitingCommits(0, children, self.prepare_thread)  # each start has its own
        self.device: tuple[str, int] | None = None  # what Watchdog gets while there is a deadline
        self.watchdog: Watchdog | None = None
        self.reset_by = 0.0  # see feed_watchdog
        self.stop_by: float | None = None
        self.stopping: list[tuple[Connection, Any]] = []  # requests to answer once all is stopped
        self.starting: tuple[Connection, Any] | None = None  # the request to answer after exec
        self.exec_pipe: int | None = None  # the pipe that execve closes
        self.quit_when_empty = False
        self.quitting = False
        self.idle_since = boottime()
        self.log_lines: list[str] = []

    # The loop

    def run(self) -> None:
        for number in (signal.SIGCHLD, signal.SIGTERM, signal.SIGINT):
            signal.signal(number, ignore_signal)
        signal.signal(signal.SIGHUP, signal.SIG_IGN)
        self.selector.register(self.listener, selectors.EVENT_READ, self.accept)
        self.selector.register(self.wakeup, selectors.EVENT_READ, self.on_signals)
        self.log("ready", data_dir=self.data_dir, pid=os.getpid())
        while not self.quitting:
            self.flush_log()
            ready = self.selector.select(self.timeout_s())
            self.enforce()
            self.reap()
            for key, mask in ready:
                if isinstance(key.data, Connection):
                    self.serve(key.data, mask)
                elif key.fd in self.selector.get_map():  # an earlier callback may have removed it
                    key.data()
            self.drop_closed()
        self.log("quit")
        self.flush_log()

    def timeout_s(self) -> float | None:
        now = boottime()
        due = [self.sweep_at] if self.killing else []
        if not self.killing:
            times = (self.kill_at(), self.next_suspend(), self.stop_by)
            due += [at for at in times if at is not None]
        if due:
            return max(0.0, min(*due, now + WAKE_AT_LEAST_S) - now)
        if self.empty and not self.connections:
            return max(0.0, self.idle_since + IDLE_QUIT_S - now)
        return None

    def enforce(self) -> None:
        """Enforce the deadline and the timeouts. This runs before every command."""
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
        if self.connections or not self.empty:
            self.idle_since = now
        elif now >= self.idle_since + IDLE_QUIT_S:
            self.quitting = True

    def feed_watchdog(self) -> bool:
        """Have the machine reset by `reset_by`, should the guard hang from now on. The agent leaves
        the device's shortest timeout between the deadline and that time. After the deadline, only a
        suspension postpones the reset: a server that is being killed must be gone in time. Return
        False if the device has failed."""
        if self.watchdog is None or self.deadline is None:
            return True
        now = boottime()
        if now >= self.deadline and (self.suspended_since is None or self.killing):
            return True
        return self.watchdog.postpone_reset(self.reset_by - now)

    def on_signals(self) -> None:
        try:
            numbers = os.read(self.wakeup, 4096)
        except BlockingIOError:
            return
        if signal.SIGTERM in numbers or signal.SIGINT in numbers:
            self.quit_when_empty = True
            self.quitting = self.empty
            self.begin_stop("fast", STOP_TIMEOUT_MAX_S)
        # SIGCHLD: every turn of the loop reaps.

    # The server's processes

    def launch(self, launch: Launch) -> None:
        self.log("start", start=self.start + 1, argv=launch.argv)
        self.flush_log()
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
            self.log("start failed", start=self.start, reason=problem)

    def reap(self) -> None:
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
        if self.exec_pipe is not None:
            self.on_exec()
        code = os.waitstatus_to_exitcode(status)
        ended = {"code": code, "signal": None} if code >= 0 else {"code": None, "signal": -code}
        self.postmaster = None
        self.commits.end()
        self.last = {"start": self.start, "cause": self.cause, **ended}
        if code == 0 and not self.killing:
            self.sweep_at = boottime() + LOG_COLLECTOR_GRACE_S
            self.killing = True
        else:
            self.kill_all(self.cause)
        self.broadcast("exited", cause=self.cause, **ended)

    def on_empty(self) -> None:
        self.empty = True
        self.killing = False
        self.stop_by = self.suspend_at = self.suspended_since = None
        self.set_deadline(None)
        self.broadcast("empty")
        self.answer_stopping()
        self.quitting = self.quitting or self.quit_when_empty

    def answer_stopping(self) -> None:
        if self.empty:
            stopping = self.stopping
            self.stopping = []
            for connection, request in stopping:
                connection.send({"id": request, "ok": True, "stopped": True, "last": self.last})

    def kill_all(self, cause: str | None) -> None:
        if not self.killing:
            self.cause = cause
        self.killing = True
        self.sweep_delay_s = SWEEP_FIRST_S
        self.commits.forbid_resuming()
        if self.postmaster is not None:
            # A subscription's worker that saw the postmaster die would stop waiting for the
            # standbys, and confirm its rows to the publisher.
            signal_descendants(signal.SIGSTOP)
        self.sweep()

    def sweep(self) -> None:
        signal_descendants(signal.SIGKILL)
        self.sweep_at = boottime() + self.sweep_delay_s
        self.sweep_delay_s = min(2 * self.sweep_delay_s, SWEEP_MAX_S)

    def kill_at(self) -> float | None:
        """Return when SIGKILL is due. After its deadline, a server stays suspended for the grace
        period, but only while the agent that could resume it is connected."""
        if self.deadline is None or self.grace is None:
            return self.deadline
        agent, seconds = self.grace
        return self.deadline if agent.closed else self.deadline + seconds

    def runs_until(self) -> float | None:
        return min((at for at in (self.suspend_at, self.deadline) if at is not None), default=None)

    def next_suspend(self) -> float | None:
        """Return when SIGSTOP is due. It is repeated, since somebody else may send SIGCONT."""
        return self.runs_until() if self.suspended_since is None else self.sweep_at

    def suspend(self) -> None:
        began = boottime()
        self.commits.forbid_resuming()
        signal_descendants(signal.SIGSTOP)
        self.sweep_at = boottime() + SWEEP_MAX_S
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

    def begin_stop(self, mode: str, timeout_s: float) -> None:
        if self.empty or self.killing:
            return
        by = boottime() + timeout_s
        self.stop_by = by if self.stop_by is None else min(by, self.stop_by)
        self.cause = f"stop {mode}"
        self.signal_postmaster(STOP_SIGNALS[mode])

    def signal_postmaster(self, number: int) -> None:
        if self.postmaster is None:
            raise RequestError("no postmaster is running")
        os.kill(self.postmaster, number)

    # Clients

    def accept(self) -> None:
        try:
            sock, _ = self.listener.accept()
        except OSError:
            return
        if len(self.connections) >= CONNECTION_LIMIT:
            sock.close()
            return
        connection = Connection(sock)
        self.connections.add(connection)
        self.selector.register(sock, selectors.EVENT_READ, connection)
        hello = {"version": VERSION, "min_version": MIN_VERSION, "pid": os.getpid()}
        abilities = {"reports_suspension": True, "adapts_watchdog": True, "suspends_commits": True}
        connection.send(hello | abilities)

    def serve(self, connection: Connection, mask: int) -> None:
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
                    self.enforce()  # a late command must not prevent a kill
                    self.handle_command(connection, request, message)
                else:
                    self.greet(connection, message)
            except Exception as error:  # no message may end the guard
                text = str(error) if isinstance(error, RequestError | OSError) else repr(error)
                connection.send({"id": request, "error": text})
            if connection.closed:
                return

    def drop_closed(self) -> None:
        for connection in list(self.connections):
            if connection.closed:
                self.connections.remove(connection)
                self.selector.unregister(connection.sock)
                connection.sock.close()
                continue
            write = selectors.EVENT_WRITE if connection.outbox else 0
            mask = selectors.EVENT_READ | write
            if self.selector.get_key(connection.sock).events != mask:
                self.selector.modify(connection.sock, mask, connection)

    def greet(self, connection: Connection, message: dict[str, Any]) -> None:
        newest = message.get("version")
        oldest = message.get("min_version")
        if type(newest) is not int or type(oldest) is not int:
            raise RequestError("the first line must give version and min_version")
        connection.greeted = oldest <= VERSION and newest >= MIN_VERSION
        if not connection.greeted:
            mine = f"this guard supports {MIN_VERSION} to {VERSION}"
            connection.send({"error": f"found protocol versions {oldest} to {newest}, {mine}"})
            connection.closed = True
        elif self.suspended_since is not None and not self.killing:
            connection.send({"event": "suspended", "start": self.start})

    def broadcast(self, event: str, **fields: Any) -> None:
        message = {"event": event, "start": self.start, **fields}
        for connection in self.connections:
            if connection.greeted:
                connection.send(message)
        self.log(event, start=self.start, **fields)

    # Commands

    def handle_command(self, connection: Connection, request: Any, message: dict[str, Any]) -> None:
        answer: dict[str, Any] = {"id": request, "ok": True}
        match message.get("command"):
            case "status":
                connection.send(answer | self.status())
            case "start":
                self.command_start(message)
                self.starting = (connection, request)
            case "stop":
                mode = field_text(message, "mode")
                if mode not in STOP_SIGNALS:
                    raise RequestError(f"mode: found {mode!r}, expected smart, fast or immediate")
                timeout_s = field_seconds(message, "timeout_s", STOP_TIMEOUT_MAX_S)
                self.stopping.append((connection, request))
                self.begin_stop(mode, timeout_s)
                self.answer_stopping()
            case "kill":
                self.stopping.append((connection, request))
                if not self.empty:
                    self.kill_all("kill")
                self.answer_stopping()
            case "signal":
                self.command_signal(message)
                connection.send(answer)
            case "deadline":
                self.command_deadline(connection, message)
                answer["watchdog_limit_s"] = self.watchdog.limit_s if self.watchdog else None
                connection.send(answer)
            case "suspend":
                self.command_suspend(message)
                connection.send(answer)
            case "commits":
                self.command_commits(message)
                connection.send(answer | {"problem": self.commits.problem})
            case "watchdog":
                self.command_watchdog(message)
                connection.send(answer)
            case "quit":
                if not self.empty:
                    raise RequestError("a server is still running; stop it first")
                connection.send(answer)
                self.quitting = True
            case command:
                raise RequestError(f"unknown command {command!r}")

    def status(self) -> dict[str, Any]:
        return {
            "guard": os.getpid(),
            "data_dir": self.data_dir,
            "postmaster": self.postmaster,
            "start": self.start,
            "argv": self.argv,
            "last": self.last,
            "deadline": self.deadline,
            "killing": self.killing,
            "descendants": len(descendants()),
        }

    def command_start(self, message: dict[str, Any]) -> None:
        if not self.empty:
            what = f"postmaster {self.postmaster}" if self.postmaster else "a child process"
            raise RequestError(f"{what} is still running; stop it first")
        if self.quit_when_empty or self.quitting:
            raise RequestError("the guard is about to quit")
        launch = Launch(message)
        self.set_deadline(self.deadline_of(message))
        try:
            self.launch(launch)
        except OSError:
            self.set_deadline(None)
            raise

    def command_signal(self, message: dict[str, Any]) -> None:
        name = field_text(message, "name")
        if name not in FORWARDED_SIGNALS:
            raise RequestError(f"unknown signal {name!r}, expected HUP or USR1")
        self.signal_postmaster(FORWARDED_SIGNALS[name])

    def command_deadline(self, connection: Connection, message: dict[str, Any]) -> None:
        self.require_running(message)
        grace_s = field_seconds({"grace_s": 0, **message}, "grace_s", STOP_TIMEOUT_MAX_S)
        reset_by = field_seconds({"reset_by": 0, **message}, "reset_by", 1e12)
        self.set_deadline(self.deadline_of(message), reset_by)
        self.grace = (connection, grace_s)
        if self.watchdog is not None:
            # The reply confirms the deadline, so a countdown that ends too late is shortened first.
            self.enforce()
            if not self.feed_watchdog():
                raise RequestError("the watchdog device takes no timeout or keepalive")
        self.resume()

    def command_suspend(self, message: dict[str, Any]) -> None:
        """Set the end of the short lease, which a new deadline does not move."""
        self.require_running(message)
        self.suspend_at = None if message.get("at") is None else field_seconds(message, "at", 1e12)
        self.resume()

    def command_commits(self, message: dict[str, Any]) -> None:
        self.require_running(message)
        is_set = message.get("settled_at") is not None
        self.commits.set_settled(field_seconds(message, "settled_at", 1e12) if is_set else None)

    def command_watchdog(self, message: dict[str, Any]) -> None:
        timeout_s = int(field_seconds(message, "timeout_s", STOP_TIMEOUT_MAX_S))
        device = (field_text(message, "device"), timeout_s)
        if self.watchdog is None:
            Watchdog(*device).close()
        elif timeout_s < self.watchdog.shortest_s:  # An earlier agent has tried the shorter ones.
            raise RequestError(f"the device has no timeout below {self.watchdog.shortest_s} s")
        self.device = device

    def require_running(self, message: dict[str, Any]) -> None:
        start = message.get("start")
        if self.empty or self.killing or start != self.start:
            running = None if self.empty or self.killing else self.start
            raise RequestError(f"start: found {start!r}, but the running server is {running!r}")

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

    def deadline_of(self, message: dict[str, Any]) -> float | None:
        if message.get("deadline") is None:
            return None
        return field_seconds(message, "deadline", 1e12)

    # Log

    def log(self, event: str, **fields: Any) -> None:
        now = time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime())
        line = {"version": VERSION, "time": now, "event": event, **fields}
        self.log_lines.append(json.dumps(line))
        del self.log_lines[:-100]

    def flush_log(self) -> None:
        """Write the log if no server runs: a write to a frozen disk does not return."""
        if not self.empty or not self.log_lines:
            return
        text = "\n".join(self.log_lines) + "\n"
        self.log_lines = []
        with contextlib.suppress(OSError):  # a full disk costs the log, nothing else
            if os.fstat(2).st_size > LOG_MAX_BYTES:
                os.ftruncate(2, 0)
            os.write(2, text.encode())


def take_lock(inherited: int | None) -> None:
    """Hold guard.lock until the process ends; the descriptor is never closed."""
    lock = inherited
    if lock is None:
        flags = os.O_RDWR | os.O_CREAT | os.O_NOFOLLOW | os.O_CLOEXEC
        lock = os.open("guard.lock", flags, 0o600)
    os.set_inheritable(lock, False)
    if not os.path.samestat(os.fstat(lock), os.stat("guard.lock")):
        sys.exit(2)
    try:
        fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except BlockingIOError:
        holder = os.pread(lock, 20, 0).decode(errors="replace").strip()
        where = f"{os.getcwd()}/guard.lock"
        print(f"guard: another guard (pid {holder}) holds {where}", file=sys.stderr)
        sys.exit(3)
    os.ftruncate(lock, 0)
    os.pwrite(lock, f"{os.getpid()}\n".encode(), 0)


def usage(found: str) -> NoReturn:
    expected = "run_guard.py --state-dir DIR --data-dir DATA [--user NAME] [--lock-fd N]"
    print(f"guard: found {found}, expected {expected}", file=sys.stderr)
    sys.exit(2)


def main(argv: list[str]) -> None:
    options = dict(zip(argv[::2], argv[1::2], strict=False))
    known = {"--state-dir", "--data-dir", "--user", "--lock-fd"}
    if len(argv) % 2 or set(options) - known or not {"--state-dir", "--data-dir"} <= set(options):
        usage(" ".join(argv) or "no arguments")
    data_dir = os.path.abspath(options["--data-dir"])
    try:
        account = Account(options["--user"]) if "--user" in options else None
    except KeyError:
        usage(f"no user {options['--user']!r}")
    if account is not None and os.geteuid() not in (0, account.uid):
        usage(f"--user {options['--user']} without being root")
    os.chdir(options["--state-dir"])  # a relative socket path has no 107 byte limit
    os.umask(0o077)
    if os.getpid() != os.getsid(0):
        os.setsid()
    take_lock(int(options["--lock-fd"]) if "--lock-fd" in options else None)
    prctl(PR_SET_CHILD_SUBREAPER, 1)
    # Memory pressure must not evict the code that keeps the deadline. If locking memory is not
    # allowed, the guard runs without it.
    libc.mlockall(MCL_CURRENT | MCL_FUTURE | MCL_ONFAULT)
    listener = socket.socket(socket.AF_UNIX, socket.SOCK_STREAM)
    listener.setblocking(False)
    if os.path.lexists("guard.sock"):
        os.unlink("guard.sock")
    listener.bind("guard.sock")
    os.chmod("guard.sock", 0o600)
    listener.listen(16)
    Guard(data_dir, account, listener).run()


if __name__ == "__main__":
    main(sys.argv[1:])

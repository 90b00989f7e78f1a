"""Starts and stops the postmaster through the guard, and reports its unexpected exits."""

import asyncio
import contextlib
import logging
from collections.abc import Callable
from typing import Any

from pgregent.common.ports.postgres import OnExit
from pgregent.common.ports.time_limits import timeout_factor
from pgregent.common.utilities.asyncio_tasks import POLL_INTERVAL, now
from pgregent.core.errors import Refused, Unavailable
from pgregent.core.events import SuspensionChanged
from pgregent.core.types.observation import Problem
from pgregent.core.types.problem_kinds import OLD_RELEASE
from pgregent.member.server.archive.exit_wait import ExitWait
from pgregent.member.server.control import guard_kills, start_failure, unmanaged
from pgregent.member.server.monitor.observer import Observer
from pgregent.member.server.process.guard_client import (
    DeadlinePassed,
    Emptied,
    Exited,
    Guard,
    GuardEvent,
    GuardLost,
    Resumed,
    Started,
    Suspended,
)
from pgregent.member.server.process.shutdown import (
    WALSENDER_TIMEOUT,
    FastShutdown,
    is_archiver_alone,
    may_hand_over,
)
from pgregent.member.server.process.watchdog import Watchdog
from pgregent.member.server.server_config import ServerConfig
from pgregent.postgres.datadir import server_log, slot_state
from pgregent.postgres.programs.environment import server_environment
from pgregent.postgres.queries import slots as slot_queries
from pgregent.postgres.system.postmaster import save_pid_file
from pgregent.postgres.wal.control_file import is_shut_down

log = logging.getLogger("pgregent")

EXIT_STARTUP_FAILED = 1
"""The postmaster's exit code if it, or the startup process, aborted the start."""
OOM_ADJUST = {"PG_OOM_ADJUST_FILE": "/proc/self/oom_score_adj", "PG_OOM_ADJUST_VALUE": "0"}
"""Makes the postmaster's children drop any OOM killer protection that they inherit."""
TITLE_ROOM = {"PG_TITLE_ROOM": "-" * 512}
"""PostgreSQL writes a process's title over its environment, and cuts off what does not fit. The
guard needs the end of each title, also after long names of a user, a database and a host."""


class Supervisor:
    """Owns the connection to the guard, and keeps `observer.postmaster` up to date.

    `config` returns the current configuration. `on_found_running` gets the configuration that a
    server was started with, if a new connection to the guard finds one running.
    """

    def __init__(
        self,
        config: Callable[[], ServerConfig],
        observer: Observer,
        lease: float,
        on_found_running: Callable[[ServerConfig], None],
        *,
        on_kill: unmanaged.OnKill,
    ) -> None:
        self._config = config
        self._observer = observer
        self._on_found_running = on_found_running
        self._on_kill = on_kill
        self.on_exit: OnExit = lambda why, *, data_at_fault=True: None
        self.on_suspension: Callable[[SuspensionChanged], None] = lambda event: None
        self.watchdog = Watchdog(lease)
        self._is_suspended = False
        self.closing = False
        self.exit_wait: ExitWait | None = None
        """Set once the agent is about to exit."""
        self.is_standby = False
        """True if this agent started the server as a standby and has not begun to promote it."""
        self._is_starting = False
        """True while a server is starting and has not responded yet."""
        self._is_start_unanswered = False
        """True from a request to start until the guard has said whether the server runs."""
        self._log_mark = server_log.Mark()
        self._failure_report: asyncio.Task[None] | None = None
        self._crash_report: asyncio.Task[None] | None = None
        self._guard: Guard | None = None
        self._start_number = 0
        self._exited_start_number: int | None = None
        """The guard's start number of the last server that exited. The exit event can be handled
        before an earlier reply that shows the server as running."""
        self._stopping = False
        self._is_kill_explained = False
        """True once `kill` was called for this server. Otherwise, only a shutdown kills it."""
        self._exiting: asyncio.Future[Any] | None = None
        """The rest of a shutdown whose end was reported before the postmaster's exit."""
        self._connecting = asyncio.Lock()

    @property
    def guard(self) -> Guard | None:
        """The guard, while the connection to it is open."""
        return None if self._guard is None or self._guard.closed.is_set() else self._guard

    @property
    def problems(self) -> tuple[Problem, ...]:
        """A problem if the guard is too old. The agent works with it nevertheless, since any guard
        enforces the lease, and would stop a primary that had no agent."""
        why = guard.why_unsupported if (guard := self.guard) else ""
        return (Problem(kind=OLD_RELEASE, text=why),) if why else ()

    @property
    def is_exiting(self) -> bool:
        """True while the postmaster of a server that counts as stopped has not exited."""
        return self._exiting is not None and not self._exiting.done()

    async def connect(self) -> Guard:
        """Return the guard; connect to it or spawn it if necessary. Whatever starts a server or
        changes its files calls this first, and so waits for a postmaster that is still exiting."""
        if self._exiting is not None and self.is_exiting:
            await asyncio.wait({self._exiting})
        async with self._connecting:
            return self.guard or await self._connect()

    async def _connect(self) -> Guard:
        config = self._config()
        self._exited_start_number = None
        guard = await Guard.connect_or_spawn(
            config.state_dir, config.data_dir, user=config.user, on_event=self._on_guard_event
        )
        status = await guard.status()
        self._start_number = status.start
        self._guard = guard
        await self.watchdog.set_up(guard, config.watchdog)
        if status.descendants:
            with contextlib.suppress(OSError):
                self._on_found_running(self._config().as_started())
        self._set_postmaster(guard, status.postmaster if status.descendants else None)
        await self._resume_shutdown(guard)
        return guard

    async def _resume_shutdown(self, guard: Guard) -> None:
        """Finish a shutdown that the previous agent has left waiting for the archiver. Such a
        server has no lease any more, so nothing else would end a command that hangs."""
        config = self._config()
        postmaster = self._observer.postmaster
        if postmaster and await asyncio.to_thread(is_archiver_alone, config, postmaster):
            shutdown = FastShutdown(config, postmaster, frozenset(), self.exit_wait)
            self._exiting = asyncio.gather(shutdown.run(guard), return_exceptions=True)

    def _set_postmaster(self, guard: Guard, pid: int | None) -> None:
        """Pass the pid to the observer, unless the postmaster or the guard has exited."""
        ended = self._exited_start_number == self._start_number or guard.closed.is_set()
        self._observer.postmaster = None if ended else pid

    async def reload(self) -> None:
        """Send SIGHUP to the postmaster."""
        await (await self.connect()).signal("HUP")

    def _on_guard_event(self, event: GuardEvent) -> None:
        match event:
            case Exited(ended):
                self._exited_start_number = ended.start
                self._observer.record_exit()
                self._report_kill(ended.cause)
                if not self._stopping and not self.is_exiting:
                    how = f"signal {ended.signal}" if ended.signal else f"exit code {ended.code}"
                    why = f"the postmaster exited ({ended.cause or how})"
                    if ended.code and not ended.cause:
                        self._crash_report = asyncio.create_task(self._log_crash())
                    if self._is_starting and ended.code == EXIT_STARTUP_FAILED:
                        self._failure_report = asyncio.create_task(self._report_failed_start(why))
                    elif self.is_standby and ended.code == EXIT_STARTUP_FAILED:
                        # Replay may fail just after the start. Report a primary's exit at once.
                        log_tail = server_log.read_since(self._config(), self._log_mark)
                        why = f"{why}: {log_tail.last_fatal}" if log_tail.last_fatal else why
                        self.on_exit(why, data_at_fault=start_failure.is_data_suspect(log_tail))
                    else:
                        self.on_exit(why)
            case DeadlinePassed():
                if not self.is_exiting:
                    self.on_exit(guard_kills.LEASE_EXPIRED)
            case GuardLost(reason):
                if not self.closing:
                    self._observer.record_exit()
                    self.on_exit(f"lost the connection to the guard ({reason})")
            case Suspended():
                self._report_suspension(True)
            case Resumed(_, seconds):
                self._report_suspension(False, seconds)
            case Emptied():
                pass
        if isinstance(event, Exited | Emptied | GuardLost):
            self._report_suspension(False)

    def _report_kill(self, cause: str | None) -> None:
        if why := guard_kills.REASONS.get(cause or ""):
            self._on_kill(why, None)
        elif cause == "kill" and not self._is_kill_explained:
            limit = self._config().limits.stop_timeout
            self._on_kill(f"the shutdown made no progress for {limit:g} s (pg_ctl_timeout)", None)
        self._is_kill_explained = False

    def _report_suspension(self, is_suspended: bool, resumed_after: float = 0.0) -> None:
        if is_suspended != self._is_suspended or resumed_after:
            self._is_suspended = is_suspended
            self.on_suspension(SuspensionChanged(is_suspended, resumed_after))

    async def _log_crash(self) -> None:
        """Log which process has crashed. A report lacks the server's log, and the postmaster's exit
        code does not tell. The failover does not wait for this."""
        log_tail = await asyncio.to_thread(server_log.read_end, self._config())
        if log_tail.crash:
            log.warning("PostgreSQL has shut down because %s", log_tail.crash)

    async def _report_failed_start(self, why: str) -> None:
        """Report a failed start, and whether the data is at fault, so that recloning would help."""
        log_tail = await asyncio.to_thread(server_log.read_since, self._config(), self._log_mark)
        cause, data_at_fault = await start_failure.diagnose(self._config(), log_tail)
        why = f"could not start PostgreSQL: {cause}" if cause else why
        self.on_exit(why, data_at_fault=data_at_fault)

    async def start(
        self,
        guard: Guard,
        config: ServerConfig,
        log_mark: server_log.Mark,
        deadline: float | None,
        *,
        standby: bool,
        sealed: bool,
        keep_waiting: Callable[[], bool],
    ) -> None:
        """Start the postmaster and wait until it responds, or `keep_waiting` returns False."""
        if self._crash_report is not None:
            await asyncio.wait({self._crash_report})  # It reads the log of the last run.
        # monitor.end_of_wal reads the startup process's title, and the guard the backends'.
        program = str(config.bin_dir / "postgres")
        argv = [program, *config.path_arguments, "--update_process_title=on"]
        env = {**server_environment(config.owner), **OOM_ADJUST, "PGDATA": str(config.data_dir)}
        env |= TITLE_ROOM
        self._log_mark = log_mark
        self.is_standby = standby
        self._is_starting = True
        self._is_start_unanswered = True
        self._is_kill_explained = False
        try:
            started = await guard.start(
                argv,
                env=env,
                cwd=config.data_dir,
                log_file=config.log_file,
                deadline=self.watchdog.guard_deadline(deadline),
            )
            self._start_number = started.start
            self._is_start_unanswered = False
            self._set_postmaster(guard, started.pid)
            self._observer.started_sealed = sealed
            await self._wait_until_responsive(started, config, keep_waiting)
        finally:
            self._is_starting = False

    async def find_started_server(self) -> None:
        """Record the server that the guard has started although the request was cancelled or timed
        out. Raises Unavailable."""
        if self._is_start_unanswered and not self._is_starting and (guard := self.guard):
            status = await guard.status()
            # The guard answers in order, so this status does not cover a start that began since.
            self._is_start_unanswered = self._is_starting
            if status.descendants and not status.killing:
                self._start_number = status.start
                self._set_postmaster(guard, status.postmaster)

    async def _wait_until_responsive(
        self, started: Started, config: ServerConfig, keep_waiting: Callable[[], bool]
    ) -> None:
        began = now()
        # A login's timeout is multiplied by the factor, but this one is the user's own limit.
        while not await self._observer.check_login(config.limits.start_timeout / timeout_factor()):
            with contextlib.suppress(OSError):
                save_pid_file(config.data_dir, config.state_dir, started.pid)
            if self._observer.postmaster != started.pid:
                if self._failure_report is not None:
                    await self._failure_report
                # `on_exit` has reported the exit to the core, which cancels this start.
                await asyncio.sleep(5.0)
                raise Unavailable("postgres", f"exited during startup; see {config.log_file}")
            idle = now() - max(began, await self._observer.last_startup_progress())
            if idle > config.limits.start_timeout:
                limit = f"{config.limits.start_timeout:.0f} s"
                raise Unavailable("postgres", f"startup made no progress for {limit}")
            if not keep_waiting():
                break
            await asyncio.sleep(0.02)
        with contextlib.suppress(OSError):
            save_pid_file(config.data_dir, config.state_dir, started.pid)

    async def stop_unguarded(self, guard: Guard | None = None) -> int | None:
        """Shut down a manually started server before its files change. Return its pid, or None.

        Raises Unavailable if the guard's server is running: the core mistakes a lost connection to
        the guard for an exit. Killed processes can commit nothing, and may never end on a hanging
        disk, so this does not wait for them."""
        status = await (guard or await self.connect()).status()
        if not status.descendants:
            return await unmanaged.shut_down_manually_started(self._config(), self._on_kill)
        if not status.killing:
            raise Unavailable("postgres", "the server is still running")
        return None

    async def kill(self, guard: Guard) -> None:
        """Kill the server, for a reason that the caller reports. Raises Unavailable."""
        self._is_kill_explained = True
        await guard.kill()

    async def stop(self, guard: Guard, immediate: bool, hands_over: bool) -> None:
        """Kill the server, or do a fast shutdown. See ports.postgres.PostgresServer."""
        self._stopping = True
        try:
            if immediate:
                await self.kill(guard)
            else:
                postmaster = self._observer.postmaster
                consumers = await self._logical_walsender_pids()
                shutdown = FastShutdown(self._config(), postmaster, consumers, self.exit_wait)
                if (hands_over or self.exit_wait) and postmaster is not None:
                    await self._wait_until_only_exiting(guard, shutdown, postmaster, hands_over)
                else:
                    await shutdown.run(guard)
        finally:
            self._stopping = False
        self._observer.record_exit()

    async def _wait_until_only_exiting(
        self, guard: Guard, shutdown: FastShutdown, postmaster: int, hands_over: bool
    ) -> None:
        task = asyncio.ensure_future(shutdown.run(guard))
        try:
            while not (await asyncio.wait({task}, timeout=POLL_INTERVAL))[0]:
                is_over = hands_over and await asyncio.to_thread(self._is_only_exiting, postmaster)
                if is_over or shutdown.is_only_archiving:
                    # It can fail only with the guard, whose loss is reported as an event.
                    self._exiting = asyncio.gather(task, return_exceptions=True)
                    await self._lift_leases(guard)
                    return
        except asyncio.CancelledError:
            task.cancel()
            raise
        task.result()

    def _is_only_exiting(self, postmaster: int) -> bool:
        """True if a primary has written its shutdown checkpoint, and its walsenders have ended.
        Clients need not wait while it archives and frees the shared memory. Blocks."""
        config = self._config()
        if not is_shut_down(config.data_dir):
            return False
        # The next observation needs pg_controldata, which can run while the walsenders finish.
        with contextlib.suppress(Refused):
            self._observer.control_file.read(config.bin_dir, config.data_dir)
        return may_hand_over(config.slots, postmaster)

    async def _lift_leases(self, guard: Guard) -> None:
        """Let a postmaster that can commit nothing any more exit, although nobody renews its
        leases. A late renewal waits in `connect`, and then finds no server."""
        self._report_suspension(False)
        with contextlib.suppress(Unavailable):  # It has exited, or is being killed.
            await guard.set_deadline(self._start_number, None)
            await guard.suspend_at(self._start_number, None)

    async def _logical_walsender_pids(self) -> frozenset[int]:
        """Return the pids of the logical walsenders, if the server responds quickly."""
        if slot_state.logical_slot_names(self._config().data_dir):
            with contextlib.suppress(Refused, Unavailable, TimeoutError):
                async with asyncio.timeout(WALSENDER_TIMEOUT), self._observer.connection() as conn:
                    return await slot_queries.consumer_pids(conn)
        return frozenset()

    async def set_deadline(self, at: float | None, grace: float, slack: float) -> None:
        """See ports.postgres.PostgresServer."""
        guard = await self.connect()
        if self._observer.postmaster is not None:
            await self.watchdog.set_deadline(guard, self._start_number, at, grace, slack)

    async def suspend_at(self, at: float | None) -> bool:
        """See ports.postgres.PostgresServer."""
        guard = await self.connect()
        if self._observer.postmaster is None:
            return at is None
        if not guard.why_unsupported:
            await guard.suspend_at(self._start_number, at)
            return True
        # Such a guard suspends without a report, or not at all, so no new promise may rest on it.
        # It gets the time all the same, because it may have one from the previous agent.
        with contextlib.suppress(Unavailable):
            await guard.suspend_at(self._start_number, at)
        return at is None

    async def set_commits_settled(self, at: float | None) -> None:
        """See Guard.set_commits_settled. Raises Refused for the guard's problem; Unavailable."""
        guard = self.guard
        if guard is None or not guard.suspends_commits:
            return
        if problem := await guard.set_commits_settled(self._start_number, at):
            raise Refused(problem)

    async def close(self) -> None:
        """Disconnect from the guard, which keeps running."""
        if self._guard is not None:
            await self._guard.close()

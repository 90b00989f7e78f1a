"""Runs Patroni's callbacks: the operator's scripts for changes in PostgreSQL's state.

The scripts decide nothing, and nothing waits for them. One script runs at a time, plus one
on_reload. A new script kills the previous one and all its child processes. A failed script is
reported, but not repeated: it may not be safe to run twice.

A primary counts as stopped while it has no lease, so that an address which its scripts have taken
is given up before a successor takes it.
"""

import asyncio
import math
from collections.abc import Awaitable, Callable

from pgregent.common.periodic.runner import Runner
from pgregent.common.periodic.work import WorkPlan
from pgregent.core.errors import Refused
from pgregent.core.fencing.lease import has_lease
from pgregent.core.heartbeats.heartbeat import serving
from pgregent.core.state import State
from pgregent.core.types.observation import PgState
from pgregent.member.config.sections.callbacks import Callbacks as Section
from pgregent.postgres.programs.scripts import run_script

POLL_S = 0.05
TIME_LIMIT = 300.0
LAST_LIMIT = 5.0
"""Seconds that a script may still run when the agent exits."""


class Callbacks:
    """Runs a script when the core's state has changed; `run` needs a task of its own."""

    def __init__(self, state: State, scope: str, section: Section, runner: Runner) -> None:
        self._state = state
        self._scope = scope
        self._section = section
        self._role = self._last_role = ""
        self._restarting = False
        self._failures = 0
        """The number of failed starts at the time when the server was seen to have stopped."""
        self._changes = _ScriptRunner(runner, "the last callback")
        self._reloads = _ScriptRunner(runner, "the last callback for a reload")

    async def run(self, unsettled: asyncio.Event) -> None:
        """Until cancelled, poll for changes while `unsettled` is set, and once afterwards."""
        while True:
            self.poll()
            await unsettled.wait()
            await asyncio.sleep(POLL_S)

    def poll(self) -> None:
        """Run the script for any change since the last poll."""
        before = self._role
        now = "" if before == "primary" and _is_fenced(self._state) else _role(self._state)
        if self._state.operations.restart_is_starting:
            # A later poll sees the end of the restart: PostgreSQL is running again, or stopped.
            self._restarting = True
            return
        if now is None or (before == "standby_leader" and _awaits_promotion(self._state)):
            return
        if now == before and not self._restarting:
            self._report_failed_start()
            return
        self._role = now
        restarted = self._restarting and now == before
        self._restarting = False
        if not now:
            self._failures = self._state.process.start_failures
            self._call(self._changes, "on_stop", before)
            return
        action = "on_role_change" if self._last_role not in ("", now) else "on_start"
        self._last_role = now
        self._call(self._changes, "on_restart" if restarted else action, now)

    def _report_failed_start(self) -> None:
        """Run on_role_change if a former leader has stopped and fails to start."""
        state = self._state
        failed = bool(state.process.start_error) or state.process.start_failures > self._failures
        if failed and not self._role and self._last_role in ("primary", "standby_leader"):
            self._last_role = "demoted"
            self._call(self._changes, "on_role_change", self._last_role)

    async def reload(self, section: Section, reconfigure: Callable[[], Awaitable[None]]) -> None:
        """Switch to the scripts in `section`, reload PostgreSQL with `reconfigure`, and run
        on_reload."""
        self._section = section
        await reconfigure()
        if self._role:
            self._call(self._reloads, "on_reload", self._role)

    def forget_failures(self) -> None:
        """End the findings about failed scripts, because the operator has dealt with them."""
        self._changes.work.forget_failures()
        self._reloads.work.forget_failures()

    async def close(self) -> None:
        """Run the last script and end all running ones. They get 5 s, or no time if PostgreSQL
        keeps running: the next agent must take the server over before the guard's deadline."""
        self.poll()
        limit = 0.0 if self._role else LAST_LIMIT
        await asyncio.gather(self._changes.close(limit), self._reloads.close(limit))

    def _call(self, runner: _ScriptRunner, action: str, role: str) -> None:
        if command := self._section.commands.get(action):
            runner.start((*command, action, role, self._scope))


def _role(state: State) -> str | None:
    """Return the running server's role: "primary" (once it accepts writes), "standby_leader" or
    "replica". Returns "" if no server is running, and None if the state is unclear."""
    match state.postgres.state:
        case PgState.STANDBY:
            return "standby_leader" if state.is_standby_leader else "replica"
        case PgState.PRIMARY if serving(state) and not state.is_suspended:
            return "primary"
        case PgState.STOPPED | PgState.ABSENT:
            return ""
        case _:
            return None


def _is_fenced(state: State) -> bool:
    """True if this primary's lease or short lease has ended. The guard may report that later."""
    has_sync_set = state.register is not None and bool(state.register.sync_sets)
    return state.is_suspended or (has_sync_set and state.is_primary and not has_lease(state))


def _awaits_promotion(state: State) -> bool:
    """True if the register names this standby as the primary."""
    register = state.register
    if (
        register is None
        or register.is_standby_cluster
        or state.postgres.state is not PgState.STANDBY
    ):
        return False
    return register.primary.name == state.me.name


class _ScriptRunner:
    """Runs one script at a time: the newest."""

    def __init__(self, runner: Runner, name: str) -> None:
        self._one_at_a_time = asyncio.Lock()
        self.work = runner.add(WorkPlan(name=name, time_limit=math.inf, is_retried=False))

    def start(self, argv: tuple[str, ...]) -> None:
        """Run this command, and kill the previous one."""
        self.work.cancel()
        self.work.start(self._run, argv)

    async def close(self, limit: float) -> None:
        """Wait for the last script, and kill it after `limit` seconds."""
        if (task := self.work.task) is not None:
            await asyncio.wait({task}, timeout=limit)
            task.cancel()

    async def _run(self, argv: tuple[str, ...]) -> None:
        """Run a callback's command, one at a time and within the time limit. Raises Refused."""
        async with self._one_at_a_time:
            try:
                async with asyncio.timeout(TIME_LIMIT):
                    failure = await run_script(argv)
            except TimeoutError:
                failure = f"killed {argv[0]} after {TIME_LIMIT:g} s"
        if failure:
            action, role, _ = argv[-3:]
            raise Refused(f"{action} {role}: {failure}; run it yourself before `pgregent reload`")

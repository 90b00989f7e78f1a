"""A check that an agent repeats on its own member, and the code that runs it."""

import asyncio
from collections.abc import Awaitable, Callable, Collection, Iterable
from dataclasses import dataclass

from pgregent.common.periodic.runner import Runner
from pgregent.common.periodic.work import WorkPlan
from pgregent.common.ports.time_limits import time_limit
from pgregent.common.ports.unchecked import Unchecked
from pgregent.common.utilities.asyncio_tasks import now
from pgregent.core.types.observation import PgState, Postgres, Problem
from pgregent.member.server.monitor.observer import Observer

RUNNING = (PgState.PRIMARY, PgState.STANDBY)
RECHECK_AFTER = 0.5
"""Seconds after a restart until a finding that has outlasted it is checked again."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Check:
    """`run` returns the text of each finding. It may raise Refused, Unavailable or OSError: the
    earlier findings then stay, and a failure that lasts is reported. The checks take turns, so
    none should need more than a few seconds. Times are seconds.

    The observer's connection has settings of its own (`catalog_locks.SESSION_SETTINGS`), which
    hide the server's values from a query.
    """

    name: str
    """The subject of a sentence, such as "checking the locales"."""
    kind: str
    """A key of `finding_kinds.KINDS`, which has the severity and the remedy."""
    roles: Collection[PgState]
    interval: float
    run: Callable[[Observer, Postgres], Awaitable[Iterable[str]]]
    delay: float = 1.0
    """How long the check waits in a new role or after a reload, so that it delays no election."""
    follows_reloads: bool = False
    """Whether it is repeated after each reload of the server, and after a promotion."""
    outlasts_server: bool = False
    """Whether its findings stay during a restart, which may happen during an election."""
    is_announced: bool = False
    """Whether the heartbeats carry its findings, which then prevent a failback. Set it only if the
    core or `pgregent why` needs them; see core/types/problem_kinds.py."""


class _Scheduled:
    """One check with its background work and its last findings."""

    def __init__(self, check: Check, observer: Observer, runner: Runner) -> None:
        self.check = check
        self._observer = observer
        self.work = runner.add(
            WorkPlan(name=check.name, interval=check.interval, delay=check.delay)
        )
        self._loaded_at: float | None = None
        self.seen: Postgres | None = None
        """The last observation, if the server has one of the check's roles."""
        self.findings: tuple[Problem, ...] = ()

    def update(self, seen: Postgres) -> bool:
        """Take note of an observation, and return whether the check is due."""
        if seen.state not in self.check.roles:
            self.cancel()
            return False
        is_promoted = self.seen is not None and self.seen.state is not seen.state
        self.seen = seen
        is_reloaded = self._loaded_at != self._observer.loaded_at
        # A setting that is harmless on a standby can keep a primary's clients from writing.
        if self.check.follows_reloads and (is_reloaded or is_promoted):
            self._loaded_at = self._observer.loaded_at
            self.work.make_due(after=self.check.delay)
        return self.work.is_due()

    def start(self) -> None:
        if self.seen is not None:
            self.work.start(self._run, self.seen)

    async def _run(self, seen: Postgres) -> None:
        texts = await self.check.run(self._observer, seen)
        self.findings = tuple(Problem(kind=self.check.kind, text=text) for text in texts)

    def cancel(self) -> None:
        self.work.cancel()
        self.seen = self._loaded_at = None
        if not self.check.outlasts_server:
            self.findings = ()
        elif self.findings:
            # After a repair, the operator must not be told to repair the member again.
            self.work.make_due(after=RECHECK_AFTER)


class Checks:
    """Runs the checks that apply to the server's role, and keeps their findings."""

    def __init__(self, checks: Iterable[Check], observer: Observer, runner: Runner) -> None:
        self._all = [_Scheduled(check, observer, runner) for check in checks]
        self._queue = list(self._all)
        """The check that has waited longest comes first."""

    def start_due_task(self, seen: Postgres) -> None:
        """Start the next check that is due. A slow answer of the server changes nothing."""
        if seen.state is PgState.UNKNOWN:
            return
        due = [one for one in self._queue if one.update(seen)]
        # The status query shares the monitoring connection, and is excused while it waits for
        # that. A row of checks before it would put off the detection of a server that hangs.
        if due and not any(one.work.is_running for one in self._all):
            due[0].start()
            self._queue.remove(due[0])
            self._queue.append(due[0])

    def cancel(self) -> None:
        """Cancel all checks, because the agent stops."""
        for one in self._all:
            one.cancel()

    def findings(self, *, announced: bool) -> tuple[Problem, ...]:
        """Return the findings that the heartbeats carry, or the others."""
        chosen = (one for one in self._all if one.check.is_announced == announced)
        return tuple(found for one in chosen for found in one.findings)

    async def renew(self, limit: float) -> list[Unchecked]:
        """Run the checks in turn, and return those that have no result within `limit` seconds. A
        late one is left running, because a cancellation would cost the monitoring connection."""
        until = now() + time_limit(limit)
        unchecked: list[Unchecked] = []
        for one in (one for one in self._all if one.seen is not None):
            work = one.work
            if is_in_time := now() < until:
                one.start()
            if is_in_time and work.task is not None:
                await asyncio.wait({work.task}, timeout=until - now())
            if work.is_running or work.has_failed or not is_in_time:
                why = work.status.error or f"no answer within {time_limit(limit):g} s"
                unchecked.append(Unchecked(what="its server", why=f"{work.plan.name}: {why}"))
        return unchecked

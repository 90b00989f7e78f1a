"""Follows an operation that the agents carry out, by polling their statuses."""

import math
import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass

from pgregent.common.client.statuses import Statuses
from pgregent.common.messages.progress import REMOVAL, Operation, is_under_way, judge_operation
from pgregent.common.messages.status import FAILED, RUNNING, OperationStatus, Status
from pgregent.common.ports.time_limits import time_limit
from pgregent.common.utilities.attempts import attempts
from pgregent.core.errors import Unavailable
from pgregent.core.reasons import Reason, code_of
from pgregent.core.types.operation_kinds import ROLLBACK, SWITCHOVER, UPGRADE
from pgregent.operations.client.members import is_outage, verdict_lines
from pgregent.operations.client.output import Steps, warn
from pgregent.operations.client.target import Target, poll_agents

_POLL_S = 0.1
_BEGIN_S = 2.0
"""Seconds after which an operation without an ID has failed, if it was never seen under way."""
_OF_CLUSTER = (SWITCHOVER, UPGRADE)
"""These operations go on without the agent that has started them, and every member sees that."""
_COMMITS_S = 30.0
_OBSERVED_WITHIN_S = 1.0
"""Seconds within which an agent reports further replay."""

Matters = Callable[[Status], bool]
"""Tells from a member's status whether a command has to wait for that member's work."""


def leads_or_may_lead(status: Status) -> bool:
    """True if a change of the primary or standby leader can depend on this member's work."""
    if status.name in (status.primary, status.standby_leader):
        return True
    return status.may_take_over and not status.work.rewinding


class IdleClock:
    """Counts the seconds in which no member that `matters` does work that grows with the database,
    such as a checkpoint or crash recovery."""

    def __init__(self, matters: Matters = lambda _: True) -> None:
        self.seconds = 0.0
        self.has_seen_work = False
        """Whether a member was at such work at the last `advance`, which therefore counted none."""
        self._matters = matters
        self._counted_until = time.monotonic()
        self._replayed: dict[str, int] = {}

    def advance(self, statuses: Statuses) -> float:
        """Count the time since the last call, and return the total."""
        now = time.monotonic()
        for name, status in statuses.by_node.items():
            if status and self._matters(status):
                work = status.work
                if 0 < self._replayed.get(name, 0) < work.replayed:
                    self._counted_until = now + _OBSERVED_WITHIN_S
                elif work.under_way:
                    self._counted_until = max(self._counted_until, now)
                self._replayed[name] = work.replayed
        self.has_seen_work = now <= self._counted_until
        if not self.has_seen_work:
            self.seconds = self.seconds + now - self._counted_until
            self._counted_until = now
        return self.seconds


def polls(
    target: Target,
    timeout: float = math.inf,
    every: float = _POLL_S,
    matters: Matters = leads_or_may_lead,
) -> Iterator[Statuses]:
    """Yield the statuses of all agents again and again, for `timeout` seconds of an IdleClock."""
    clock = IdleClock(matters)
    for _ in attempts(every=every):
        yield (statuses := poll_agents(target))
        if clock.advance(statuses) >= timeout:
            return


def remaining_problem(target: Target, timeout: float, find: Callable[[Statuses], str]) -> str:
    """Wait until `find` returns no problem, and print what it is waiting for after a second. Return
    the problem that is left after `timeout` seconds in which no member works, or nothing."""
    steps = Steps()
    problem = ""
    for statuses in polls(target, time_limit(timeout), matters=lambda _: True):
        if not (problem := find(statuses) if statuses.best else "no agent answers: start them"):
            break
        if steps.seconds > time_limit(1.0) and not steps.last:
            warn(f"waiting: {problem}")
            steps.last = problem
    return problem


def require_commits(target: Target, done: str) -> None:
    """Wait until the primary commits, or the leader of a standby cluster runs. A primary can be
    open to clients while their commits hang. Raises Unavailable, which begins with `done`."""
    if why := remaining_problem(target, _COMMITS_S, describe_outage):
        raise Unavailable(f"cluster {target.scope}", f"{done}, but {why}", code_of(why))


def describe_outage(statuses: Statuses) -> str:
    """Say why the cluster does not commit; empty if it does, or is a standby cluster that runs."""
    if not is_outage(statuses):
        return ""
    code = statuses.judged.verdict.code
    return Reason(code, "; ".join(verdict_lines(statuses)) or "there is no primary")


@dataclass(frozen=True, slots=True, kw_only=True)
class Timeouts:
    """How many seconds a command waits for a member, and how often it asks."""

    idle: float = math.inf
    """Besides the work that an IdleClock does not count."""
    total: float = math.inf
    silence: float = 10.0
    """For an answer of the member's agent."""
    every: float = _POLL_S


@dataclass(frozen=True, slots=True)
class Progress:
    """An operation's progress, and the status that has shown it."""

    operation: OperationStatus
    status: Status


def find_progress(operation: Operation, statuses: Statuses, *, has_begun: bool) -> Progress | None:
    """Return what the agent lists under the operation's ID, or else what the statuses show. Return
    None if no agent answers that could know. `has_begun` counts only if the ID is not listed."""
    found = None
    if (own := statuses.by_node.get(operation.member)) is not None:
        listed = own.operation(operation.id)
        found = Progress(listed or judge_operation(operation, own, has_begun=has_begun), own)
    if operation.kind not in _OF_CLUSTER or (found and found.operation.outcome != RUNNING):
        return found
    if (status := _best_informed(statuses)) is None or status is own:
        return found
    return Progress(judge_operation(operation, status, has_begun=False), status)


def _best_informed(statuses: Statuses) -> Status | None:
    """Return the leader's own status if it has the newest register, and otherwise the best one."""
    leader = statuses.by_node.get(statuses.leader or "")
    return leader if leader and leader.register == statuses.register else statuses.best


def raise_if_failed(operation: Operation, found: OperationStatus) -> None:
    """Raise Unavailable with the cause if the operation has failed."""
    if found.outcome == FAILED:
        raise Unavailable(_subject(operation), found.step, found.code)


def _subject(operation: Operation) -> str:
    if operation.kind in (*_OF_CLUSTER, ROLLBACK):
        return SWITCHOVER if operation.kind == SWITCHOVER else UPGRADE
    return f"member {operation.other if operation.kind == REMOVAL else operation.member}"


class Tracker:
    """Finds the progress of an operation that has just been requested, poll by poll."""

    def __init__(self, operation: Operation) -> None:
        self.operation = operation
        self._since = Steps()
        # An agent that has given an ID, and does not list it, has restarted since.
        self._has_begun = bool(operation.id)

    def advance(self, statuses: Statuses) -> Progress | None:
        """Return the progress according to the next poll; see `find_progress`."""
        own = statuses.by_node.get(self.operation.member)
        if (own and is_under_way(self.operation, own)) or self._since.seconds > _BEGIN_S:
            self._has_begun = True
        return find_progress(self.operation, statuses, has_begun=self._has_begun)


def follow(
    target: Target,
    operation: Operation,
    steps: Steps,
    timeouts: Timeouts,
    *,
    until: Callable[[Status], bool] = lambda _: False,
) -> Progress:
    """Print the steps of an operation until it has succeeded, or `until` holds for its status.
    Raises Unavailable if it fails, or takes too long."""
    tracker = Tracker(operation)
    name = None if operation.kind in _OF_CLUSTER else operation.member
    watch = Watch(target, name, steps, timeouts)
    for statuses in watch.polls():
        if (progress := tracker.advance(statuses)) is None:
            continue
        found = progress.operation
        raise_if_failed(operation, found)
        if found.outcome != RUNNING or until(progress.status):
            return progress
        if found.step:
            steps.show(found.step)
        # The agent limits its scripts. Further terms mean that a script fails again and again.
        if found.code == "script" and progress.status.term <= operation.term + 1:
            watch.clock.seconds = 0.0
    raise watch.timeout(_subject(operation))


class Watch:
    """Waits for the member `name`, or without a name for whoever may lead the cluster."""

    def __init__(self, target: Target, name: str | None, steps: Steps, timeouts: Timeouts) -> None:
        self._target = target
        self._name = name
        self._steps = steps
        self._timeouts = timeouts
        self.clock = IdleClock((lambda status: status.name == name) if name else leads_or_may_lead)

    def polls(self) -> Iterator[Statuses]:
        """Yield the statuses until a timeout has passed. Raises Unavailable if the member's
        agent stops answering."""
        timeouts = self._timeouts
        answered_at = time.monotonic()
        for statuses in polls(self._target, every=timeouts.every):
            if self._name is None or statuses.by_node.get(self._name):
                answered_at = time.monotonic()
            elif time.monotonic() - answered_at > time_limit(timeouts.silence):
                last = f"; last state: {self._steps.last}" if self._steps.last else ""
                why = f"stopped answering: start it, and see `pgregent why`{last}"
                raise Unavailable(f"agent {self._name}", why)
            yield statuses
            if self.clock.advance(statuses) >= timeouts.idle:
                return
            if self._steps.seconds >= timeouts.total:
                return

    def answers(self) -> Iterator[Status]:
        """Yield the member's own status until the caller stops. Raises Unavailable otherwise."""
        for statuses in self.polls():
            if status := statuses.by_node.get(self._name or ""):
                yield status
        raise self.timeout(f"member {self._name}")

    def timeout(self, subject: str) -> Unavailable:
        """Return the error for a wait that has timed out."""
        waited = min(self._timeouts.total, round(self._steps.seconds))
        last = self._steps.last or "no agent answers"
        return Unavailable(subject, f"not finished after {waited:g} s: {last}")

"""Follows an operation that the agents carry out, by polling their statuses."""

import math
import time
from collections.abc import Callable, Iterator

from pgregent.common.client.statuses import Statuses
from pgregent.common.messages.status import Status
from pgregent.common.ports.time_limits import time_limit
from pgregent.common.utilities.attempts import attempts
from pgregent.core.errors import Unavailable
from pgregent.core.reasons import Reason, code_of
from pgregent.operations.client.members import is_outage, verdict_lines
from pgregent.operations.client.output import Steps, warn
from pgregent.operations.client.target import Target, poll_agents

_POLL_S = 0.1
_BEGIN_S = 2.0
"""Seconds after which an agent has certainly begun the requested operation."""
_NO_ANSWER_S = 10.0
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

    def outage(statuses: Statuses) -> str:
        if not is_outage(statuses):
            return ""
        code = statuses.judged.verdict.code
        return Reason(code, "; ".join(verdict_lines(statuses)) or "there is no primary")

    if why := remaining_problem(target, _COMMITS_S, outage):
        raise Unavailable(f"cluster {target.scope}", f"{done}, but {why}", code_of(why))


class Operation(Steps):
    """What the agent of member `name` has just been asked to do. It has `timeout` seconds for that
    besides its own work (see IdleClock), and `limit` seconds in all."""

    def __init__(
        self, target: Target, name: str, timeout: float = math.inf, *, limit: float = math.inf
    ) -> None:
        super().__init__()
        self._target = target
        self.name = name
        self._timeout = timeout
        self._limit = limit
        self._begun = False

    def __iter__(self) -> Iterator[Status]:
        """Like `answers`, and print each new state that the caller does not stop at."""
        for status in self.answers():
            yield status
            self.show(status.own.why)

    def answers(self, patience: float = _NO_ANSWER_S, every: float = _POLL_S) -> Iterator[Status]:
        """Yield the member's status until the caller stops. Raises Unavailable at the timeout, or
        if the agent does not answer for `patience` seconds."""
        name = self.name
        answered_at = time.monotonic()
        for statuses in polls(self._target, self._timeout, every, lambda s: s.name == name):
            if (status := statuses.by_node.get(name)) is not None:
                answered_at = time.monotonic()
                yield status
            elif time.monotonic() - answered_at > time_limit(patience):
                last = f"; last state: {self.last}" if self.last else ""
                why = f"stopped answering: start it, and see `pgregent why`{last}"
                raise Unavailable(f"agent {name}", why)
            if self.seconds >= self._limit:
                break
        waited = min(self._limit, round(self.seconds))
        raise Unavailable(f"member {name}", f"not finished after {waited:g} s: {self.last}")

    def has_ended(self, under_way: bool) -> bool:
        """Tell an operation that has ended from one that the agent has not begun yet. `under_way`
        is what the agent reports now."""
        self._begun = self._begun or under_way
        return not under_way and (self._begun or self.seconds > _BEGIN_S)

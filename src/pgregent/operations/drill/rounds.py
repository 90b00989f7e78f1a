"""The rounds of a drill: one fault each, while clients write."""

import time
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field

from pgregent.common.client.statuses import Statuses
from pgregent.core.errors import Unavailable
from pgregent.operations.client.follow import IdleClock
from pgregent.operations.client.target import Target, poll_agents
from pgregent.operations.drill.cluster import failover_timeout, inject, reset_damping
from pgregent.operations.drill.downtime import measure_downtime
from pgregent.operations.drill.faults import FAULTS
from pgregent.operations.drill.record import Recorded, compare, read_events
from pgregent.operations.drill.redundancy import why_not_redundant
from pgregent.operations.drill.writers import ENTRY, Writers

_RECOVERY_TIMEOUT_S = 180.0
_STEADY_S = 0.5
"""Seconds for which a cluster must stay fully redundant to count as recovered."""
_WRITE_TIMEOUT_S = 60.0
_POLL_S = 0.1


@dataclass(frozen=True, slots=True, kw_only=True)
class Round:
    """One fault and its measured effects."""

    fault: str
    members: list[str]
    """The affected members; each was the primary at the time."""
    at: float
    """Start of the fault, in seconds since the epoch."""
    outage_ms: int
    """Write downtime: the longest time without an acknowledged row."""
    recorded: Recorded
    """What the agents have recorded as the downtime."""
    whole_s: float
    """Seconds from the fault until the cluster was fully redundant again."""
    errors: int
    """How many inserts failed or ended in doubt."""


@dataclass(slots=True)
class RoundRunner:
    """Runs rounds on a cluster to which `writers` write. `progress` receives status lines."""

    target: Target
    writers: Writers
    progress: Callable[[str], None]
    _fault: str = ""
    """The fault of this round."""
    _started: dict[str, object] = field(default_factory=dict[str, object])
    """The start time that each affected member reported before the fault."""
    _failover_timeout: float = 0.0
    """The cluster's timeout in this round. Every wait may take that much longer."""

    def run_round(self, name: str) -> Round:
        """Inject a fault into the primary, and wait until the cluster is fully redundant again.
        Raises Unavailable on timeout."""
        fault = FAULTS[name]
        self._fault = name
        self._started.clear()
        self.wait_until_redundant()
        reset_damping(self.target)
        self._failover_timeout = failover_timeout(self.target)
        lasts = fault.duration(self._failover_timeout)
        earlier_events = read_events(self.target)
        before = time.monotonic()
        self._wait_for_commit()
        at = time.time()
        moment = time.monotonic()
        hit = [self._inject(strike, lasts) for strike in fault.injections]
        if not fault.restarts:
            self._started.clear()
        redundant_at = self.wait_until_redundant()
        self._wait_for_commit()
        seen = self.writers.since(before)
        outage_ms = round(measure_downtime(seen, ENTRY, moment, time.monotonic()).gap * 1000)
        reset_damping(self.target)
        return Round(
            fault=name,
            members=hit,
            at=at,
            outage_ms=outage_ms,
            recorded=compare(earlier_events, read_events(self.target), outage_ms),
            whole_s=round(redundant_at - moment, 1),
            errors=sum(attempt.outcome != "ok" for attempt in seen),
        )

    def _inject(self, what: str, lasts: float) -> str:
        """Inject a fault, wait until a row is acknowledged again, and return the affected
        member."""
        primary = ""
        start = None

        def pending() -> str:
            nonlocal primary, start
            statuses = poll_agents(self.target)
            primary = statuses.primary or ""
            start = _started_at(statuses, primary)
            return "no new primary" if start == self._started.get(primary) else ""

        self._wait(pending, _WRITE_TIMEOUT_S)
        self._started[primary] = start
        with inject(self.target, what, primary, lasts):
            healed_at = time.monotonic() + lasts
            while time.monotonic() < healed_at:
                self._pause("")
        self._wait_for_commit()
        return primary

    def wait_until_redundant(self, within_s: float = _RECOVERY_TIMEOUT_S) -> float:
        """Wait until the cluster is fully redundant and the affected members have restarted.
        Returns the time.monotonic() at which that state was reached."""
        began = since = time.monotonic()
        clock = IdleClock()
        while True:
            statuses = poll_agents(self.target)
            now = time.monotonic()
            if why := why_not_redundant(statuses) or _why_not_restarted(statuses, self._started):
                since = now
            elif now - since > _STEADY_S:
                return since
            why = why or "checking that the cluster stays healthy"
            if clock.advance(statuses) > within_s + self._failover_timeout:
                raise Unavailable("cluster", f"{why}, after {now - began:.0f} s")
            self._pause(why)

    def _wait_for_commit(self) -> None:
        moment = time.monotonic()

        def pending() -> str:
            return "" if self.writers.acknowledged_since(moment) else "no row was acknowledged"

        self._wait(pending, _WRITE_TIMEOUT_S)

    def _wait(self, pending: Callable[[], str], within_s: float) -> None:
        within_s += self._failover_timeout
        deadline = time.monotonic() + within_s
        while why := pending():
            if time.monotonic() > deadline:
                raise Unavailable("cluster", f"{why}, after {within_s:.0f} s")
            self._pause(why)

    def _pause(self, why: str) -> None:
        silence = self.writers.seconds_since_commit()
        waits = silence > 2 * _POLL_S
        writes = f"no commit for {silence:.1f} s" if waits else "clients are writing"
        doing = f"{self._fault}: {writes}" if self._fault else ""
        self.progress("; ".join(filter(None, (doing, why))))
        time.sleep(_POLL_S)


def _started_at(statuses: Statuses, name: str) -> object:
    """Return a value that changes with each start of the member's PostgreSQL or agent."""
    status = statuses.by_node.get(name)
    return status.started_at if status else None


def _why_not_restarted(statuses: Statuses, before: Mapping[str, object]) -> str:
    old = (name for name, start in before.items() if _started_at(statuses, name) == start)
    return next((f"{name} has not restarted yet" for name in old), "")

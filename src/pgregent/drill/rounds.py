"""The rounds of a drill: one fault each, while clients write."""

import time
from collections.abc import Callable, Mapping
from contextlib import AbstractContextManager
from dataclasses import dataclass, field
from typing import Protocol

from pgregent.api.client import Statuses
from pgregent.core.errors import Unavailable
from pgregent.drill.faults import FAULTS
from pgregent.drill.redundancy import why_not_whole
from pgregent.drill.timing import outage
from pgregent.drill.writers import ENTRY, Writers

_WHOLE_WITHIN_S = 180.0
_STEADY_S = 0.5
"""Seconds for which a cluster must stay fully redundant to count as recovered."""
_WRITTEN_WITHIN_S = 60.0
_LOOK_EVERY_S = 0.1


class Cluster(Protocol):
    """What a drill needs of the cluster."""

    def look(self) -> Statuses:
        """Return the current status of every agent."""
        ...

    def strike(self, what: str, member: str) -> AbstractContextManager[object]:
        """Inject a fault into a member. Leaving the context ends the fault."""
        ...


@dataclass(frozen=True, slots=True)
class Round:
    """One fault and its measured effects."""

    fault: str
    members: list[str]
    """The affected members; each was the primary at the time."""
    at: float
    """Start of the fault, in seconds since the epoch."""
    outage_ms: int
    """Write downtime: the longest time without an acknowledged row."""
    whole_s: float
    """Seconds from the fault until the cluster was fully redundant again."""
    errors: int
    """How many inserts failed or ended in doubt."""


@dataclass(slots=True)
class Player:
    """Runs rounds on a cluster to which `writers` write. `progress` receives status lines."""

    cluster: Cluster
    writers: Writers
    tell: Callable[[str], None]
    _doing: str = ""
    """The fault of this round."""
    _started: dict[str, object] = field(default_factory=dict[str, object])
    """The start time that each affected member reported before the fault."""

    def play(self, name: str) -> Round:
        """Inject a fault into the primary, and wait until the cluster is fully redundant again.
        Raises Unavailable on timeout."""
        fault, self._doing = FAULTS[name], name
        self._started.clear()
        self.wait_whole()
        before = time.monotonic()
        self._wait_written()
        at, moment = time.time(), time.monotonic()
        hit = [self._strike(strike, fault.lasts) for strike in fault.strikes]
        if not fault.restarts:
            self._started.clear()
        whole_at = self.wait_whole()
        self._wait_written()
        seen = self.writers.since(before)
        return Round(
            fault=name,
            members=hit,
            at=at,
            outage_ms=round(outage(seen, ENTRY, moment, time.monotonic()).gap * 1000),
            whole_s=round(whole_at - moment, 1),
            errors=sum(attempt.outcome != "ok" for attempt in seen),
        )

    def _strike(self, what: str, lasts: float) -> str:
        """Inject a fault, wait until a row is acknowledged again, and return the affected
        member."""
        primary, start = "", None

        def lacks() -> str:
            nonlocal primary, start
            statuses = self.cluster.look()
            primary = statuses.primary or ""
            start = _start(statuses, primary)
            return "no new primary" if start == self._started.get(primary) else ""

        self._wait(lacks, _WRITTEN_WITHIN_S)
        self._started[primary] = start
        with self.cluster.strike(what, primary):
            healed_at = time.monotonic() + lasts
            while time.monotonic() < healed_at:
                self._pause("")
        self._wait_written()
        return primary

    def wait_whole(self, within_s: float = _WHOLE_WITHIN_S) -> float:
        """Wait until the cluster is fully redundant and the affected members have restarted.
        Returns the time.monotonic() at which that state was reached."""
        since = time.monotonic()

        def lacks() -> str:
            nonlocal since
            statuses, now = self.cluster.look(), time.monotonic()
            why = why_not_whole(statuses) or _not_again(statuses, self._started)
            if why:
                since = now
            return why or (
                "" if now - since > _STEADY_S else "checking that the cluster stays healthy"
            )

        self._wait(lacks, within_s)
        return since

    def _wait_written(self) -> None:
        moment = time.monotonic()

        def lacks() -> str:
            return "" if self.writers.acknowledged_since(moment) else "no row was acknowledged"

        self._wait(lacks, _WRITTEN_WITHIN_S)

    def _wait(self, lacks: Callable[[], str], within_s: float) -> None:
        deadline = time.monotonic() + within_s
        while why := lacks():
            if time.monotonic() > deadline:
                raise Unavailable("cluster", f"{why}, after {within_s:.0f} s")
            self._pause(why)

    def _pause(self, why: str) -> None:
        silence = self.writers.silence()
        waits = silence > 2 * _LOOK_EVERY_S
        writes = f"no commit for {silence:.1f} s" if waits else "clients are writing"
        doing = f"{self._doing}: {writes}" if self._doing else ""
        self.tell("; ".join(filter(None, (doing, why))))
        time.sleep(_LOOK_EVERY_S)


def _start(statuses: Statuses, name: str) -> object:
    """Return a value that changes with each start of the member's PostgreSQL or agent."""
    return (statuses.by_node.get(name) or {}).get("started_at")


def _not_again(statuses: Statuses, before: Mapping[str, object]) -> str:
    old = (name for name, start in before.items() if _start(statuses, name) == start)
    return next((f"{name} has not restarted yet" for name in old), "")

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
"""How long a cluster has to be whole before a drill believes that."""
_WRITTEN_WITHIN_S = 60.0
_LOOK_EVERY_S = 0.1


class Cluster(Protocol):
    """What a drill needs of the cluster."""

    def look(self) -> Statuses:
        """What every agent says now."""
        ...

    def strike(self, what: str, member: str) -> AbstractContextManager[object]:
        """Hit a member; the block's end heals what was done."""
        ...


@dataclass(frozen=True, slots=True)
class Round:
    """One fault, and what became of it."""

    fault: str
    members: list[str]
    """The members that were hit, each of them the primary at that time."""
    at: float
    """When it began, in seconds since 1970."""
    outage_ms: int
    """For how long no row was acknowledged."""
    whole_s: float
    """How long it took from the fault until the cluster was whole again."""
    errors: int
    """How many inserts failed or ended in doubt."""


@dataclass(slots=True)
class Player:
    """Plays rounds on a cluster to which `writers` write. `tell` gets what is waited for."""

    cluster: Cluster
    writers: Writers
    tell: Callable[[str], None]
    _doing: str = ""
    """The fault of this round."""
    _started: dict[str, object] = field(default_factory=dict[str, object])
    """When the members that were hit had started, as they told it before."""

    def play(self, name: str) -> Round:
        """Hit the primary with a fault, and wait until the cluster is whole again. Raises
        Unavailable if that takes too long."""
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
        """Hit the primary, and wait until a row is acknowledged again; returns who was hit."""
        primary, start = "", None

        def lacks() -> str:
            nonlocal primary, start
            statuses = self.cluster.look()
            primary = statuses.primary or ""
            start = _start(statuses, primary)
            return "no other primary" if start == self._started.get(primary) else ""

        self._wait(lacks, _WRITTEN_WITHIN_S)
        self._started[primary] = start
        with self.cluster.strike(what, primary):
            healed_at = time.monotonic() + lasts
            while time.monotonic() < healed_at:
                self._pause("")
        self._wait_written()
        return primary

    def wait_whole(self, within_s: float = _WHOLE_WITHIN_S) -> float:
        """Wait until the cluster is whole, and the members that were hit have started again.

        Returns since when, as time.monotonic()."""
        since = time.monotonic()

        def lacks() -> str:
            nonlocal since
            statuses, now = self.cluster.look(), time.monotonic()
            why = why_not_whole(statuses) or _not_again(statuses, self._started)
            if why:
                since = now
            return why or (
                "" if now - since > _STEADY_S else "looking whether the cluster stays whole"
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
        writes = f"writes have waited for {silence:.1f} s" if waits else "clients write"
        doing = f"{self._doing}: {writes}" if self._doing else ""
        self.tell("; ".join(filter(None, (doing, why))))
        time.sleep(_LOOK_EVERY_S)


def _start(statuses: Statuses, name: str) -> object:
    """What is new after each start of the member's PostgreSQL or agent."""
    return (statuses.by_node.get(name) or {}).get("started_at")


def _not_again(statuses: Statuses, before: Mapping[str, object]) -> str:
    old = (name for name, start in before.items() if _start(statuses, name) == start)
    return next((f"{name} has not started again" for name in old), "")

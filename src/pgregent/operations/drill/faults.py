"""The faults that a drill can inject."""

from dataclasses import dataclass

from pgregent.common.messages.operations import FREEZE_S

_BEYOND_TIMEOUT_S = 4.0
"""How much longer than the failover timeout a primary stays silent, so that it is replaced."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Fault:
    """One fault. The first of `injections` hits the primary, and each further one hits the next
    primary as soon as it accepts writes. `restarts` is True if the affected members restart, and
    `silences_primary` if the fault has to outlast the failover timeout."""

    description: str
    injections: tuple[str, ...]
    restarts: bool = True
    silences_primary: bool = False

    def duration(self, failover_timeout: float) -> float:
        """Return for how many seconds the fault lasts; 0 for one that only kills or switches."""
        if self.silences_primary:
            return max(FREEZE_S, round(failover_timeout + _BEYOND_TIMEOUT_S, 1))
        return 0.0 if self.restarts else FREEZE_S


def _silence(description: str, injection: str) -> Fault:
    return Fault(
        description=description, injections=(injection,), restarts=False, silences_primary=True
    )


FAULTS = {
    "switchover": Fault(description="a planned switchover", injections=("switchover",)),
    "postgres": Fault(description="PostgreSQL killed", injections=("postgres",)),
    "agent": Fault(description="agent killed", injections=("agent",)),
    "node": Fault(description="agent, guard and PostgreSQL killed", injections=("node",)),
    "freeze": _silence("agent, guard and PostgreSQL frozen", "freeze"),
    "site": _silence("all members in the primary's site frozen", "site"),
    "dcs": Fault(description="DCS unavailable for 5 s", injections=("dcs",), restarts=False),
    "partition": _silence("primary cut off from the other members", "partition"),
    "twice": Fault(
        description="PostgreSQL killed, then again on the new primary",
        injections=("postgres", "postgres"),
    ),
}

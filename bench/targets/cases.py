"""The cases of `make bench`, each with its floor and its target."""

from dataclasses import dataclass
from enum import StrEnum

from bench.floor import Script
from bench.workloads import ARCHIVING, BULK_LOAD, DELAYS, EMPTY

FASTEST_SILENCE_TIMEOUT_S = 1.3
"""The least primary_silence_timeout."""


class Fault(StrEnum):
    POSTGRES_KILLED = "PostgreSQL killed"
    NODE_KILLED = "node killed"
    NODE_FROZEN = "node frozen"
    SWITCHOVER = "switchover"


@dataclass(frozen=True, slots=True)
class Case:
    """`name` is for the command line and the stored results."""

    name: str
    fault: Fault
    floor: Script
    fastest: bool = False
    """Whether primary_silence_timeout is at its least instead of its default."""

    @property
    def synchronous(self) -> bool:
        return self.floor.synchronous

    @property
    def title(self) -> str:
        mode = "synchronous" if self.synchronous else "asynchronous"
        return f"{self.fault}, {mode}{', fastest' if self.fastest else ''}"

    @property
    def needs_lease(self) -> bool:
        """Whether the failover has to wait for the old primary's lease."""
        return not self.synchronous and self.fault in (Fault.NODE_KILLED, Fault.NODE_FROZEN)

    @property
    def waits_long(self) -> bool:
        """Whether the failover waits for the default primary_silence_timeout."""
        return self.needs_lease and not self.fastest

    def runs_under(self, workload: str) -> bool:
        """A delay matters little to a case that waits for a lease."""
        return workload not in DELAYS or not (self.fastest or self.needs_lease)


@dataclass(frozen=True, slots=True)
class Target:
    """The median downtime has to be below a multiple of the floor's, plus an allowance."""

    factor: float = 1
    allowance_ms: int = 0

    def limit_ms(self, floor_ms: float) -> float:
        return self.factor * floor_ms + self.allowance_ms

    def __str__(self) -> str:
        multiple = "floor" if self.factor == 1 else f"{self.factor} × floor"
        return f"{multiple} + {self.allowance_ms}" if self.allowance_ms else multiple


TARGETS = {
    (EMPTY, "sync-postgres"): Target(1.5, 50),
    (EMPTY, "sync-node"): Target(1.5, 50),
    (EMPTY, "switchover"): Target(1.5),
    (ARCHIVING, "switchover"): Target(1.5, 50),
    (BULK_LOAD, "switchover"): Target(1.5, 200),
    ("delay-30", "switchover"): Target(),
    ("delay-80", "switchover"): Target(),
}
"""By the names of workload and case."""

CASES = (
    Case("sync-postgres", Fault.POSTGRES_KILLED, Script.SYNCHRONOUS_KILL),
    Case("sync-node", Fault.NODE_KILLED, Script.SYNCHRONOUS_KILL),
    Case("sync-frozen", Fault.NODE_FROZEN, Script.SYNCHRONOUS_KILL),
    Case("switchover", Fault.SWITCHOVER, Script.SWITCHOVER),
    Case("fastest-postgres", Fault.POSTGRES_KILLED, Script.ASYNCHRONOUS_KILL, fastest=True),
    Case("fastest-node", Fault.NODE_KILLED, Script.ASYNCHRONOUS_KILL, fastest=True),
    Case("fastest-frozen", Fault.NODE_FROZEN, Script.ASYNCHRONOUS_KILL, fastest=True),
    Case("async-postgres", Fault.POSTGRES_KILLED, Script.ASYNCHRONOUS_KILL),
    Case("async-node", Fault.NODE_KILLED, Script.ASYNCHRONOUS_KILL),
    Case("async-frozen", Fault.NODE_FROZEN, Script.ASYNCHRONOUS_KILL),
    Case("async-switchover", Fault.SWITCHOVER, Script.ASYNCHRONOUS_SWITCHOVER),
)

"""The cases of `make bench`, each with its floor and its target."""

from dataclasses import dataclass
from enum import StrEnum

from bench.floor import Script
from bench.workloads import BULK_LOAD

SUSPECT_AFTER_MS = 1000
"""The default of pgregent.suspect_after."""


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

    @property
    def synchronous(self) -> bool:
        return self.floor.synchronous

    @property
    def title(self) -> str:
        return f"{self.fault}, {'synchronous' if self.synchronous else 'asynchronous'}"

    @property
    def needs_lease(self) -> bool:
        """Whether the failover has to wait for the old primary's lease."""
        return not self.synchronous and self.fault is not Fault.POSTGRES_KILLED

    def target_ms(self, workload: str, floor_ms: float) -> float:
        """Return the highest median downtime that meets the target."""
        if self.needs_lease:
            allowance = SUSPECT_AFTER_MS + 500
        elif self.fault is Fault.NODE_FROZEN:
            allowance = SUSPECT_AFTER_MS
        else:
            allowance = 200 if workload == BULK_LOAD else 50
        return 1.5 * floor_ms + allowance


CASES = (
    Case("sync-postgres", Fault.POSTGRES_KILLED, Script.SYNCHRONOUS_KILL),
    Case("sync-node", Fault.NODE_KILLED, Script.SYNCHRONOUS_KILL),
    Case("sync-frozen", Fault.NODE_FROZEN, Script.SYNCHRONOUS_KILL),
    Case("switchover", Fault.SWITCHOVER, Script.SWITCHOVER),
    Case("async-postgres", Fault.POSTGRES_KILLED, Script.ASYNCHRONOUS_KILL),
    Case("async-node", Fault.NODE_KILLED, Script.ASYNCHRONOUS_KILL),
    Case("async-frozen", Fault.NODE_FROZEN, Script.ASYNCHRONOUS_KILL),
)

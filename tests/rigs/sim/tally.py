"""Adds up the results of many simulated schedules."""

from collections import Counter
from dataclasses import dataclass, field

from tests.rigs.sim.phases import PHASES
from tests.rigs.sim.schedule import FAULTS, Outcome

COVERAGE_MIN_SCHEDULES = 2000
"""`pgregent-sim run` fails if a batch of at least this many schedules misses a fault or phase."""


@dataclass
class Tally:
    """Holds the totals of some schedules. `failures` maps each failed seed to its problem."""

    schedules: int = 0
    events: int = 0
    acked: int = 0
    terms: int = 0
    cpu_s: float = 0.0
    failures: dict[int, str] = field(default_factory=dict[int, str])
    fault_counts: Counter[str] = field(default_factory=Counter[str])
    phase_counts: Counter[str] = field(default_factory=Counter[str])

    def count(self, seed: int, outcome: Outcome) -> None:
        """Add the outcome of one schedule to the totals."""
        self.add(
            Tally(
                1,
                outcome.events,
                outcome.acked,
                outcome.terms,
                0.0,
                {seed: outcome.problem} if outcome.problem else {},
                outcome.struck,
                outcome.during,
            )
        )

    def add(self, other: Tally) -> None:
        """Add the totals of `other`."""
        self.schedules += other.schedules
        self.events += other.events
        self.acked += other.acked
        self.terms += other.terms
        self.cpu_s += other.cpu_s
        self.failures.update(other.failures)
        self.fault_counts.update(other.fault_counts)
        self.phase_counts.update(other.phase_counts)

    def missing(self) -> list[str]:
        """Return the faults and phases that never occurred."""
        phases = [f"while there was: {phase}" for phase in PHASES if not self.phase_counts[phase]]
        return [name for name in FAULTS if not self.fault_counts[name]] + phases

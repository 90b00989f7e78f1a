"""Totals of many simulated schedules, and the hash of the core that ran them."""

import ast
import hashlib
from collections import Counter
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from tests.sim.phases import PHASES
from tests.sim.schedule import FAULTS, Outcome

CORE = Path(__file__).parents[2] / "src/pgregent/core"
MIGRATION_FILES = frozenset({"adoption.py", "release.py", "standby_adoption.py"})
"""Files of the core that only commands use, while no agent runs; `step` never calls them."""
COVERAGE_MIN_SCHEDULES = 2000
"""The number of schedules after which every fault and phase must have occurred."""


@dataclass
class Tally:
    """Totals. `failures` maps each failed seed to its problem."""

    schedules: int = 0
    events: int = 0
    acked: int = 0
    terms: int = 0
    cpu_s: float = 0.0
    fewest_events: int = 0
    failures: dict[int, str] = field(default_factory=dict[int, str])
    fault_counts: Counter[str] = field(default_factory=Counter[str])
    phase_counts: Counter[str] = field(default_factory=Counter[str])

    def count(self, seed: int, outcome: Outcome) -> None:
        """Add one schedule."""
        ended = 0 if outcome.problem else outcome.events
        self.add(
            Tally(
                1,
                outcome.events,
                outcome.acked,
                outcome.terms,
                0.0,
                ended,
                {seed: outcome.problem} if outcome.problem else {},
                outcome.struck,
                outcome.during,
            )
        )

    def add(self, other: "Tally") -> None:
        """Add the totals of `other`."""
        fewest = [n for n in (self.fewest_events, other.fewest_events) if n]
        self.schedules += other.schedules
        self.events += other.events
        self.acked += other.acked
        self.terms += other.terms
        self.cpu_s += other.cpu_s
        self.fewest_events = min(fewest, default=0)
        self.failures.update(other.failures)
        self.fault_counts.update(other.fault_counts)
        self.phase_counts.update(other.phase_counts)

    def missing(self) -> list[str]:
        """Return the faults and phases that never occurred, once enough schedules have run."""
        if self.schedules < COVERAGE_MIN_SCHEDULES:
            return []
        phases = [f"while there was: {phase}" for phase in PHASES if not self.phase_counts[phase]]
        return [name for name in FAULTS if not self.fault_counts[name]] + phases

    def as_json(self) -> dict[str, Any]:
        """Return the totals as stored in docs/proof/simulation.json."""
        return {
            "schedules": self.schedules,
            "events": self.events,
            "acknowledged": self.acked,
            "terms": self.terms,
            "cpu_s": round(self.cpu_s),
            "fewest_events": self.fewest_events,
            "bad": {str(seed): problem for seed, problem in sorted(self.failures.items())},
            "struck": {
                name: self.fault_counts[name] for name in sorted({*FAULTS, *self.fault_counts})
            },
            "during": {name: self.phase_counts[name] for name in PHASES},
        }

    @staticmethod
    def from_json(found: dict[str, Any]) -> "Tally":
        return Tally(
            found["schedules"],
            found["events"],
            found["acknowledged"],
            found["terms"],
            found["cpu_s"],
            found["fewest_events"],
            {int(seed): problem for seed, problem in found["bad"].items()},
            Counter(found["struck"]),
            Counter(found["during"]),
        )


def core_hash(core: Path = CORE) -> str:
    """Hash the names and code of the core's simulated files, without comments and docstrings."""
    found = hashlib.sha256()
    for path in sorted(p for p in core.rglob("*.py") if p.name not in MIGRATION_FILES):
        found.update(f"{path.relative_to(core).as_posix()}\0".encode())
        found.update(
            ast.dump(_StripDocstrings().visit(ast.parse(path.read_text()))).encode() + b"\0"
        )
    return found.hexdigest()[:16]


def version_note(core: str) -> str:
    """Return the manual's note for totals that were counted on another core; else ""."""
    return "" if core == core_hash() else "This was counted on an earlier version of pgregent.\n"


class _StripDocstrings(ast.NodeTransformer):
    """Removes docstrings: strings that stand alone as a statement."""

    def visit_Expr(self, node: ast.Expr) -> ast.Expr | None:
        text = isinstance(node.value, ast.Constant) and isinstance(node.value.value, str)
        return None if text else node

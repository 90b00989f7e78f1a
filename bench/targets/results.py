"""The raw results of `make bench`, kept so that the tables need no other run."""

import json
from dataclasses import asdict, dataclass, field
from pathlib import Path

from bench import json_file
from bench.measurement import Measurement


@dataclass(frozen=True, slots=True)
class Round:
    """`case` is the name of a case, or a script of the floor."""

    workload: str
    case: str
    measured: Measurement


@dataclass(frozen=True, slots=True)
class Failure:
    """Why a round has no result."""

    workload: str
    case: str
    why: str


@dataclass(slots=True)
class Results:
    date: str
    machine: str
    scale: int
    rounds: list[Round] = field(default_factory=list[Round])
    failures: list[Failure] = field(default_factory=list[Failure])

    def of(self, workload: str, case: str) -> list[Measurement]:
        """Return the measurements of one case, or of one script of the floor."""
        return [r.measured for r in self.rounds if (r.workload, r.case) == (workload, case)]

    def save(self, path: Path) -> None:
        """Write everything that was measured so far."""
        json_file.save(asdict(self), path)


def read(path: Path) -> Results:
    """Return the results of an earlier run."""
    found = json.loads(path.read_text())
    return Results(
        found["date"],
        found["machine"],
        found["scale"],
        [Round(r["workload"], r["case"], Measurement(**r["measured"])) for r in found["rounds"]],
        [Failure(**each) for each in found["failures"]],
    )

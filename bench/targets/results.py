"""The raw results of `make bench`, kept so that the tables need no other run."""

import json
from dataclasses import asdict, dataclass, field
from pathlib import Path
from statistics import median

from bench import json_file
from bench.measurement import Measurement

FILE = Path(__file__).resolve().parents[2] / "docs" / "proof" / "bench.json"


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

    def median_ms(self, workload: str, case: str) -> float | None:
        """Return the median downtime of the same; None if nothing was measured."""
        times = [each.downtime_ms for each in self.of(workload, case)]
        return median(times) if times else None

    def save(self, path: Path) -> None:
        """Write everything that was measured so far."""
        stored = asdict(self)
        for each in stored["rounds"] if path == FILE else ():
            # The times of day are of use only with logs or traces, which are not published.
            del each["measured"]["fault_at"], each["measured"]["resumed_at"]
        json_file.save(stored, path)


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

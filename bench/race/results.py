"""The raw results of a race, kept so that the table and the picture need no other run."""

import json
from dataclasses import asdict, dataclass, field
from pathlib import Path

from bench import json_file
from bench.race.costs import Cost
from bench.race.rounds import Round

PRODUCTION_FILE = Path(__file__).resolve().parents[2] / "docs" / "proof" / "race-production.json"


@dataclass(frozen=True, slots=True)
class Failure:
    """Why a competitor did not start, or dropped out."""

    competitor: str
    synchronous: bool
    workload: str
    why: str


@dataclass(slots=True)
class Results:
    """`settings` has every competitor that was to run, in the order of the table."""

    date: str
    machine: str
    load: float
    """The machine's load average before the race."""
    settings: dict[str, list[str]]
    rounds: list[Round] = field(default_factory=list[Round])
    costs: list[Cost] = field(default_factory=list[Cost])
    failures: list[Failure] = field(default_factory=list[Failure])

    def save(self, path: Path) -> None:
        """Write everything that was measured so far."""
        json_file.save(asdict(self), path)


def read(path: Path) -> Results:
    """Return the results of an earlier run."""
    found = json.loads(path.read_text())
    return Results(
        found["date"],
        found["machine"],
        found["load"],
        found["settings"],
        [Round(**each) for each in found["rounds"]],
        [Cost(**each) for each in found["costs"]],
        [Failure(**each) for each in found["failures"]],
    )

"""What each fault did to each client, as it is stored."""

import json
from collections.abc import Collection, Sequence
from dataclasses import asdict, dataclass, field
from itertools import pairwise
from pathlib import Path
from typing import Any

from bench import json_file
from tests.rigs.applications.running import Commit

FILE = Path(__file__).resolve().parents[2] / "docs" / "proof" / "drivers.json"
GATE, HAPROXY = "gate", "HAProxy"
TEST_CLIENT = "test client"
WORKERS = 3
FAULTS = {
    "crash": "crash",
    "switchover": "switchover",
    "primary-host": "primary's host off",
    "first-host": "first host off",
    "both": "first host off, with the primary",
}
"""The name and the title of each."""
_HANGING_S = 5.0


@dataclass(frozen=True, slots=True)
class Effect:
    """What one client saw. The pauses are the longest times without a commit."""

    way: str
    client: str
    pause_s: float
    worker_pauses_s: list[float]
    hanging: int
    """The workers that were not writing when the wait ended."""
    acknowledged: int
    lost: int


@dataclass(frozen=True, slots=True)
class Window:
    """From a fault until the end of the wait, with the ids of the rows that exist afterwards."""

    since: float
    until: float
    rows: Collection[str]

    def effect(self, way: str, client: str, commits: Sequence[Commit]) -> Effect:
        """Every worker must have a commit before the fault."""
        workers = sorted({commit.worker for commit in commits})
        pauses = [self._pauses([c for c in commits if c.worker == one]) for one in workers]
        return Effect(
            way,
            client,
            pause_s=max(self._pauses(commits)),
            worker_pauses_s=[max(each) for each in pauses],
            hanging=sum(each[-1] >= _HANGING_S for each in pauses),
            acknowledged=len(commits),
            lost=sum(commit.id not in self.rows for commit in commits),
        )

    def _pauses(self, commits: Sequence[Commit]) -> list[float]:
        times = [*sorted(commit.at for commit in commits if commit.at < self.until), self.until]
        return [round(end - start, 2) for start, end in pairwise(times) if end > self.since]


@dataclass(frozen=True, slots=True)
class Case:
    """One fault. It has no effects if it could not be measured."""

    tool: str
    fault: str
    load: float
    effects: list[Effect]
    stray_sessions: int = 0
    """Those that used the second host before the fault, after a timeout on a busy machine."""
    reader_errors: dict[str, int] = field(default_factory=dict[str, int])
    """For each reader whose standby kept running, the lines of errors that it printed."""

    @staticmethod
    def parse(stored: dict[str, Any]) -> Case:
        effects = [Effect(**effect) for effect in stored["effects"]]
        return Case(**{**stored, "effects": effects})


@dataclass(slots=True)
class Results:
    setups: dict[str, str] = field(default_factory=dict[str, str])
    """For each tool, its version, the date and the machine."""
    cases: list[Case] = field(default_factory=list[Case])

    @staticmethod
    def read(file: Path) -> Results:
        stored = json.loads(file.read_text())
        return Results(stored["setups"], [Case.parse(case) for case in stored["cases"]])

    def save(self, file: Path) -> None:
        json_file.save(asdict(self), file)

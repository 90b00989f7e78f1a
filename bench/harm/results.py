"""The raw results of one run of the harm table."""

import json
from dataclasses import asdict, dataclass, field
from itertools import product
from pathlib import Path
from typing import Any

from bench import json_file

FILE = Path(__file__).resolve().parents[2] / "docs" / "proof" / "harm.json"
PGREGENT, PATRONI = "pgregent", "patroni"
SYNCHRONOUS, ASYNCHRONOUS = "synchronous", "asynchronous"
COMPETITORS, MODES, MEMBERS = (PGREGENT, PATRONI), (SYNCHRONOUS, ASYNCHRONOUS), (2, 3)
SITES = "sites"
"""A further mode: synchronous, with two members in one site and one in another."""
LAYOUTS = (*product(MODES, MEMBERS), (SITES, 3))
"""The mode and the number of members of each competitor's clusters."""


@dataclass(frozen=True, slots=True, order=True)
class Entrant:
    """One of the clusters that are compared."""

    competitor: str
    mode: str
    members: int

    def __str__(self) -> str:
        return f"{self.competitor}-{self.mode}-{self.members}"

    @property
    def has_sites(self) -> bool:
        return self.mode == SITES


@dataclass(frozen=True, slots=True)
class Harm:
    """What one fault did to the clients; README.md defines the figures."""

    acknowledged: int
    lost: int
    failovers: int
    restarts: int
    sessions_cut: int
    downtime_s: float
    longest_pause_s: float


@dataclass(frozen=True, slots=True)
class Cell:
    """One fault in one cluster. A cluster that did not recover has a `failure`, and also `harm`
    if it had a primary to count the rows on."""

    entrant: Entrant
    fault: str
    date: str
    load: float
    """The machine's load average over the minute before the cell's end."""
    harm: Harm | None = None
    failure: str = ""


@dataclass(slots=True)
class Results:
    """`setup` names the versions and the machine."""

    setup: str
    cells: list[Cell] = field(default_factory=list[Cell])

    def find(self, entrant: Entrant, fault: str) -> Cell | None:
        """Return a cell; None if it was not measured."""
        return next((c for c in self.cells if (c.entrant, c.fault) == (entrant, fault)), None)

    def save(self, path: Path) -> None:
        """Write everything that was measured so far."""
        json_file.save(asdict(self), path)


def parse_cell(found: dict[str, Any]) -> Cell:
    """Return the cell that `asdict` made this of."""
    harm = found["harm"] and Harm(**found["harm"])
    return Cell(**{**found, "entrant": Entrant(**found["entrant"]), "harm": harm})


def read(path: Path) -> Results:
    """Return the stored results."""
    found = json.loads(path.read_text())
    return Results(found["setup"], [parse_cell(each) for each in found["cells"]])

"""The raw results of the harm table. Several runs may add to one file at the same time."""

import fcntl
import json
import os
from collections.abc import Generator
from contextlib import contextmanager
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

    @property
    def setup(self) -> str:
        """Its key in `Results.setups`."""
        return f"{self.competitor}-{SITES}" if self.has_sites else self.competitor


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
    """`setups` has the versions and the machine of each competitor's latest run with sites,
    and of that without."""

    setups: dict[str, str] = field(default_factory=dict[str, str])
    cells: list[Cell] = field(default_factory=list[Cell])

    def find(self, entrant: Entrant, fault: str) -> Cell | None:
        """Return a cell; None if it was not measured."""
        return next((c for c in self.cells if (c.entrant, c.fault) == (entrant, fault)), None)

    def put(self, cell: Cell) -> None:
        """Add a cell, in place of an earlier measurement of it."""
        earlier = self.find(cell.entrant, cell.fault)
        kept = [each for each in self.cells if each is not earlier]
        self.cells = sorted([*kept, cell], key=lambda each: (each.entrant, each.fault))


def parse_cell(found: dict[str, Any]) -> Cell:
    """Return the cell that `asdict` made this of."""
    harm = found["harm"] and Harm(**found["harm"])
    return Cell(**{**found, "entrant": Entrant(**found["entrant"]), "harm": harm})


def read(path: Path) -> Results:
    """Return the stored results."""
    found = json.loads(path.read_text())
    return Results(found["setups"], [parse_cell(each) for each in found["cells"]])


@contextmanager
def changing(path: Path) -> Generator[Results]:
    """Yield the stored results, and save them afterwards. Other threads and runs wait meanwhile."""
    folder = os.open(path.parent, os.O_RDONLY)  # The file itself is replaced, so it has no lock.
    try:
        fcntl.flock(folder, fcntl.LOCK_EX)
        results = read(path) if path.exists() else Results()
        yield results
        json_file.save(asdict(results), path)
    finally:
        os.close(folder)

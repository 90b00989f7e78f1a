"""The stored results, and their table."""

import json
from dataclasses import asdict, dataclass, field
from pathlib import Path
from statistics import median
from typing import Any

from bench import json_file
from bench.tables import markdown

ROWS = {
    "failover": "failover, write downtime",
    "switchover": "switchover, write downtime",
    "command": "`switchover`, whole command",
    "rewind": "crash recovery and rewind",
    "absence": "return after the slot has expired",
    "clone": "clone",
    "repair": "repair in place, 1 % of the files",
    "doctor": "`doctor`",
    "backup": "`backup test`",
    "upgrade": "`upgrade --check`",
    "pg_upgrade": "`pg_upgrade --check`, no rehearsal",
}
TARGET = 1.5
"""The most that pgregent should take, as a multiple of the counterpart's time."""
ALLOWANCES = {"failover": 0.05, "switchover": 0.05, "rewind": 0.3, "repair": 0.3}
"""Further seconds for the operations in which the agents have to agree, or to check the data."""


@dataclass(frozen=True, slots=True)
class Figure:
    """One measurement. `note` says what the operation has left out."""

    seconds: float
    note: str = ""


Rounds = dict[str, list[Figure]]
"""By the keys of ROWS."""


@dataclass(slots=True)
class Column:
    """One database at one size. `complete`: every step ran, and both members had the right rows."""

    label: str
    pgregent: Rounds = field(default_factory=Rounds)
    bare: Rounds = field(default_factory=Rounds)
    complete: bool = False
    failure: str = ""

    def cell(self, key: str) -> str:
        """Return the medians. pgregent's is bold if it misses the target."""
        own = _median(self.pgregent, key)
        bare = _median(self.bare, key)
        text = "-" if own is None else _seconds(own)
        if own is not None and bare is not None and own > TARGET * bare + ALLOWANCES.get(key, 0):
            text = f"**{text}**"
        if any(figure.note for figure in self.pgregent.get(key, ())):
            text += " †"
        return text if bare is None else f"{text} ({_seconds(bare)})"

    def slow_rounds(self) -> list[str]:
        """Describe pgregent's rounds that took over twice the median."""
        return [
            f"Round {number} of {ROWS[key]} took {_seconds(figure.seconds)} s with {self.label}.\n"
            for key, rounds in self.pgregent.items()
            for number, figure in enumerate(rounds, 1)
            if figure.seconds > 2 * median(one.seconds for one in rounds)
        ]


@dataclass(slots=True)
class Results:
    date: str
    machine: str
    databases: dict[str, list[Column]] = field(default_factory=dict[str, list[Column]])

    def save(self, path: Path) -> None:
        json_file.save(asdict(self), path)

    def table(self) -> str:
        columns = [column for _, found in sorted(self.databases.items()) for column in found]
        header = ["seconds (bare tools)", *(column.label for column in columns)]
        measured = {key for column in columns for key in (*column.pgregent, *column.bare)}
        rows = [[ROWS[key], *(c.cell(key) for c in columns)] for key in ROWS if key in measured]
        parts = [f"Measured on {self.date}: {self.machine}.\n", markdown(header, rows)]
        for column in columns:
            notes = (one.note for rounds in column.pgregent.values() for one in rounds if one.note)
            parts += [f"† Incomplete with {column.label}: {note}.\n" for note in notes]
            parts += column.slow_rounds()
            if not column.complete:
                why = f"failed: {column.failure}" if column.failure else "was interrupted"
                parts.append(f"The run with {column.label} {why}.\n")
        return "\n".join(parts)


def read(path: Path) -> Results:
    found = json.loads(path.read_text())
    databases = {name: list(map(_column, columns)) for name, columns in found["databases"].items()}
    return Results(found["date"], found["machine"], databases)


def _column(stored: dict[str, Any]) -> Column:
    sides = {
        side: {key: [Figure(**one) for one in rounds] for key, rounds in stored[side].items()}
        for side in ("pgregent", "bare")
    }
    return Column(**stored | sides)


def _median(rounds: Rounds, key: str) -> float | None:
    return median(figure.seconds for figure in rounds[key]) if key in rounds else None


def _seconds(seconds: float) -> str:
    return f"{seconds:.{2 if seconds < 1 else 1 if seconds < 10 else 0}f}"

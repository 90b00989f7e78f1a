"""The stored results, and their table."""

import json
from dataclasses import asdict, dataclass, field
from pathlib import Path

from bench import json_file
from bench.tables import markdown

ROWS = {
    "failover": "failover, write downtime",
    "switchover": "switchover, write downtime",
    "unlogged": "its search for unlogged tables",
    "rewind": "crash recovery and rewind",
    "clone": "`reinit`",
    "doctor": "`doctor`",
    "upgrade": "`upgrade --check`",
}


@dataclass(frozen=True, slots=True)
class Figure:
    """`postgres` is the share of PostgreSQL's programs in `seconds`. `note` says what the operation
    has left out."""

    seconds: float
    postgres: float | None = None
    note: str = ""

    def __str__(self) -> str:
        share = "" if self.postgres is None else f" ({_seconds(self.postgres)})"
        return _seconds(self.seconds) + share + " †" * bool(self.note)


@dataclass(slots=True)
class Column:
    """One database at one size. `verified`: afterwards every member had the expected rows."""

    label: str
    figures: dict[str, Figure] = field(default_factory=dict[str, Figure])
    verified: bool = False
    failure: str = ""


@dataclass(slots=True)
class Results:
    date: str
    machine: str
    databases: dict[str, list[Column]] = field(default_factory=dict[str, list[Column]])

    def save(self, path: Path) -> None:
        json_file.save(asdict(self), path)

    def table(self) -> str:
        columns = [column for _, found in sorted(self.databases.items()) for column in found]
        header = ["seconds (PostgreSQL's share)", *(column.label for column in columns)]
        rows = [
            [title, *(str(column.figures.get(key, "-")) for column in columns)]
            for key, title in ROWS.items()
        ]
        parts = [f"Measured on {self.date}: {self.machine}.\n", markdown(header, rows)]
        for column in columns:
            notes = (figure.note for figure in column.figures.values() if figure.note)
            parts += [f"† Incomplete with {column.label}: {note}.\n" for note in notes]
            if not column.verified:
                why = f"failed: {column.failure}" if column.failure else "was interrupted"
                parts.append(f"The run with {column.label} {why}.\n")
        return "\n".join(parts)


def read(path: Path) -> Results:
    found = json.loads(path.read_text())
    databases = {
        name: [
            Column(**one | {"figures": {k: Figure(**f) for k, f in one["figures"].items()}})
            for one in columns
        ]
        for name, columns in found["databases"].items()
    }
    return Results(found["date"], found["machine"], databases)


def _seconds(seconds: float) -> str:
    return f"{seconds:.{2 if seconds < 1 else 1 if seconds < 10 else 0}f}"

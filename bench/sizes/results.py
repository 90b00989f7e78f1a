"""The stored results, and their tables."""

import json
from dataclasses import asdict, dataclass, field
from pathlib import Path

from bench import json_file
from bench.sizes.commands import LEFT_OUT
from bench.sizes.meter import Cost
from bench.sizes.routes import HEALTH_CHECKS
from bench.sizes.size import FACTOR, Size
from bench.tables import markdown

FILE = Path(__file__).resolve().parents[2] / "docs/proof/sizes.json"
IDLE = "an idle member, each second"
PAGE = "the web page's first view"
_ALWAYS_SHOWN = (IDLE, PAGE, "list")
_WORST_SHOWN = 6
_HEADER = ("milliseconds", "CPU time", "at ten times", "ratio", "wall time", "at ten times")


@dataclass(slots=True)
class Results:
    """`usual` and `large` have the costs by their labels."""

    date: str
    machine: str
    size: Size
    usual: dict[str, Cost] = field(default_factory=dict[str, Cost])
    large: dict[str, Cost] = field(default_factory=dict[str, Cost])

    def save(self, path: Path) -> None:
        stored = asdict(self)
        for side in ("usual", "large"):
            stored[side] = [{"label": label, **cost} for label, cost in stored[side].items()]
        json_file.save(stored, path)

    @property
    def worst_first(self) -> list[str]:
        """The labels that both sizes have, by the growth of their CPU time."""
        labels = (label for label in self.usual if label in self.large)
        return sorted(labels, key=lambda label: -_ratio(self.usual[label], self.large[label]))

    def table(self) -> str:
        """Return all figures, and what was left out."""
        rows = [
            [*self._row(label), *(f"{s[label].answer_bytes:.0f}" for s in (self.usual, self.large))]
            for label in self.worst_first
        ]
        left_out = "".join(f"- {', '.join(names)}: {why}\n" for why, names in LEFT_OUT.items())
        table = markdown([*_HEADER, "bytes", "at ten times"], rows)
        return f"{self._heading()}\n{table}\nNot timed:\n\n{left_out}"

    def excerpt(self) -> str:
        """Return the manual's part: the health checks, the daily costs, and the worst growth."""
        checks = [f"GET {path}" for path in HEALTH_CHECKS]
        typical = (_median([side[label] for label in checks]) for side in (self.usual, self.large))
        others = [label for label in self.worst_first if label not in (*checks, *_ALWAYS_SHOWN)]
        worst, rest = others[:_WORST_SHOWN], others[_WORST_SHOWN:]
        rows = [
            _row(f"a health check, median of {len(checks)} routes", *typical),
            *map(self._row, (*_ALWAYS_SHOWN, *worst)),
        ]
        bound = _ratio(self.usual[rest[0]], self.large[rest[0]])
        closing = f"The other {len(rest)} commands and routes have a ratio of {bound:.1f} or less."
        return f"{self._sizes()}\n{markdown(_HEADER, rows)}\n{closing}\n"

    def _heading(self) -> str:
        return f"Measured on {self.date}: {self.machine}.\n{self._sizes()}"

    def _sizes(self) -> str:
        return f"The usual size is {self.size}.\nTen times that is {self.size.times(FACTOR)}.\n"

    def _row(self, label: str) -> list[str]:
        title = label if label in (IDLE, PAGE) else f"`{label}`"
        return _row(title, self.usual[label], self.large[label])


def read(path: Path) -> Results:
    found = json.loads(path.read_text())
    usual, large = (
        {one.pop("label"): Cost(**one) for one in found[side]} for side in ("usual", "large")
    )
    return Results(found["date"], found["machine"], Size(**found["size"]), usual, large)


def _row(title: str, usual: Cost, large: Cost) -> list[str]:
    cpu = (_milliseconds(cost.cpu_ms) for cost in (usual, large))
    wall = ("-" if title == IDLE else _milliseconds(cost.wall_ms) for cost in (usual, large))
    return [title, *cpu, f"{_ratio(usual, large):.1f}", *wall]


def _ratio(usual: Cost, large: Cost) -> float:
    return large.cpu_ms / usual.cpu_ms


def _median(costs: list[Cost]) -> Cost:
    return sorted(costs, key=lambda cost: cost.cpu_ms)[len(costs) // 2]


def _milliseconds(value: float) -> str:
    return f"{value:,.{2 if value < 1 else 1 if value < 10 else 0}f}"

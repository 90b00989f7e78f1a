"""The results as a Markdown table. The best figures of each kind of replication are bold."""

from collections.abc import Sequence
from dataclasses import dataclass
from statistics import median

from bench.race.costs import UNMANAGED, Cost
from bench.race.results import Results
from bench.race.rounds import FAULTS
from bench.tables import markdown

_HEADER = (
    *(fault.name for fault in FAULTS),
    *("redundant again", "errors", "lost rows", "memory, MB", "CPU, %", "commits, %"),
)


@dataclass(frozen=True, slots=True)
class _Figure:
    """`value` is what is compared: less is better."""

    value: float
    shown: str


def text(results: Results, picture: str) -> str:
    """Return the part of the page that a race writes."""
    failures = "".join(
        f"\n**{f.competitor}, {_kind(f.synchronous)}, failed:** {f.why}\n" for f in results.failures
    )
    return f"![Write downtime of each tool]({picture})\n\n{table(results)}\n{failures}"


def table(results: Results) -> str:
    """Return a row for every competitor that was to run, even without measurements. Omit a
    replication mode that the race did not reach."""
    rows: list[list[str]] = []
    begun = {each.synchronous for each in (*results.rounds, *results.failures)}
    for synchronous in sorted(begun, reverse=True):
        rows.append([f"**{_kind(synchronous)}**", *[""] * len(_HEADER)])
        figures = [_figures(results, title, synchronous) for title in results.settings]
        best = [_best(column) for column in zip(*figures, strict=True)]
        for title, row in zip(results.settings, figures, strict=True):
            cells = [_cell(figure, value) for figure, value in zip(row, best, strict=True)]
            rows.append([title, *cells])
    return markdown(["", *_HEADER], rows)


def _kind(synchronous: bool) -> str:
    return "synchronous" if synchronous else "asynchronous"


def _figures(results: Results, title: str, synchronous: bool) -> list[_Figure | None]:
    """Return the cells of a row; None where nothing was measured."""
    mine = (title, synchronous)
    rounds = [r for r in results.rounds if (r.competitor, r.synchronous) == mine]
    costs = [c for c in results.costs if (c.competitor, c.synchronous) == mine]
    alone = median(
        [c.commits_per_s for c in results.costs if _is_unmanaged(c, synchronous)] or [1.0]
    )
    return [
        *(_seconds([r.outage_s for r in rounds if r.fault == fault.name]) for fault in FAULTS),
        _seconds([r.whole_s for r in rounds]),
        _number([r.refused + r.cut for r in rounds]),
        _Figure(lost := sum(r.lost for r in rounds), str(lost)) if rounds else None,
        _number([c.pss_mb for c in costs]),
        _number([c.cpu_percent for c in costs]),
        _number([c.commits_per_s / alone * 100 for c in costs], more_is_better=True),
    ]


def _is_unmanaged(cost: Cost, synchronous: bool) -> bool:
    return (cost.competitor, cost.synchronous) == (UNMANAGED, synchronous)


def _seconds(values: Sequence[float]) -> _Figure | None:
    """Return the median and, if there are more values, the worst."""
    if not values:
        return None
    worst = f"–{_short(max(values))}" if len(values) > 1 else ""
    return _Figure(median(values), f"{_short(median(values))}{worst}")


def _short(seconds: float) -> str:
    return f"{seconds:.2f}" if seconds < 10 else f"{seconds:.0f}"


def _number(values: Sequence[float], *, more_is_better: bool = False) -> _Figure | None:
    if not values:
        return None
    middle = median(values)
    return _Figure(-middle if more_is_better else middle, f"{middle:,.0f}")


def _best(column: Sequence[_Figure | None]) -> float | None:
    """Return the least value; None where all are the same."""
    values = {figure.value for figure in column if figure}
    return min(values) if len(values) > 1 else None


def _cell(figure: _Figure | None, best: float | None) -> str:
    if not figure:
        return "-"
    return f"**{figure.shown}**" if figure.value == best else figure.shown

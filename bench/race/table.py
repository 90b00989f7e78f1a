"""The results as a Markdown table for each workload. The best figures of each mode are bold."""

from collections import Counter
from collections.abc import Sequence
from dataclasses import dataclass, replace
from math import sqrt
from statistics import median, quantiles

from bench.race.floor import Floor
from bench.race.results import Results
from bench.race.rounds import (
    FAULTS,
    NODE_FROZEN,
    NODE_KILLED,
    PRODUCTION,
    THAWED_S,
    WORKLOADS,
    Round,
)
from bench.tables import markdown
from bench.workloads import EMPTY

_COLUMNS = (*(fault.name for fault in FAULTS), "redundant again", "late commits", "lost rows")
_COST_COLUMNS = ("memory, MB", "CPU, %", "commits, %")
_UNFENCED = (
    "† Without fencing: a frozen primary was still acknowledging commits, beside the new primary,"
    f" {THAWED_S:g} s after it was thawed."
)
_LEAST_FOR_INTERVAL = 4


@dataclass(frozen=True, slots=True)
class _Figure:
    """`value` is what is compared: less is better."""

    value: float
    shown: str
    unfenced: bool = False


def mode_name(synchronous: bool) -> str:
    """Return the name of a replication mode."""
    return "synchronous" if synchronous else "asynchronous"


def text(results: Results) -> str:
    """Return everything that was measured."""
    parts = _with_footnote([_table(results, workload) for workload in _raced(results)])
    parts += [
        f"**{f.competitor}, {mode_name(f.synchronous)}, {WORKLOADS[f.workload]}, failed:**"
        f" {f.why}\n"
        for f in results.failures
    ]
    return "\n".join([*parts, ""])


def headline(results: Results) -> str:
    """Return the table for README and the manual: each competitor's medians in the production
    setting."""
    rounds = [_rounds(results, title, True, PRODUCTION) for title in results.settings]
    rows: list[list[str]] = []
    for fault in FAULTS:
        if any(found := [[r for r in own if r.fault == fault.name] for own in rounds]):
            rows.append([fault.name.replace("node", "host"), *map(_medians, found)])
    heading = "seconds without writes (then until redundant again)"
    table = markdown([heading, *results.settings], rows) + "\n"
    if failed := dict.fromkeys(failure.competitor for failure in results.failures):
        table += f"Some rounds of {' and '.join(failed)} failed, and are not included.\n\n"
    return table


def _medians(rounds: Sequence[Round]) -> str:
    if not rounds:
        return "-"
    outage, whole = median(r.outage_s for r in rounds), median(r.whole_s for r in rounds)
    return f"{_short(outage)} ({_short(whole)})"


def _raced(results: Results) -> list[str]:
    raced = {each.workload for each in (*results.rounds, *results.failures)}
    return [workload for workload in WORKLOADS if workload in raced]


def _with_footnote(tables: list[str]) -> list[str]:
    return [*tables, f"{_UNFENCED}\n"] if any("†" in table for table in tables) else tables


def _table(results: Results, workload: str) -> str:
    """Return a row for every competitor that began the workload, even without measurements, and
    name the cells that were won without fencing."""
    measured = (*_COLUMNS, *(_COST_COLUMNS if workload == EMPTY else ()))
    not_raced = {fault.name for fault in FAULTS} - {each.fault for each in results.rounds}
    columns = [name for name in measured if name not in not_raced]
    entries = (*results.rounds, *results.failures)
    begun = {(e.competitor, e.synchronous) for e in entries if e.workload == workload}
    rows: list[list[str]] = []
    notes: list[str] = []
    for mode in sorted({synchronous for _, synchronous in begun}, reverse=True):
        rows.append([f"**{mode_name(mode)}**", "", *[""] * len(columns)])
        titles = [title for title in results.settings if (title, mode) in begun]
        figures = {title: _figures(results, title, mode, workload) for title in titles}
        tools = [row for title, row in figures.items() if title != Floor.title]
        best = {name: _best([row[name] for row in tools]) for name in columns}
        for title, row in figures.items():
            won = [
                name
                for name in columns
                if title != Floor.title and (own := row[name]) and own.value == best[name]
            ]
            cells = [_cell(row[name], bold=name in won) for name in columns]
            rows.append([title, _count(_rounds(results, title, mode, workload)), *cells])
            notes += [
                f'{title} wins "{name}" in {mode_name(mode)} mode by not fencing.'
                for name in won
                if (own := row[name]) and own.unfenced
            ]
    table = markdown([WORKLOADS[workload], "rounds", *columns], rows)
    return f"{table}\n{' '.join(notes)}\n" if notes else table


def _rounds(results: Results, title: str, mode: bool, workload: str) -> list[Round]:
    mine = (title, mode, workload)
    return [r for r in results.rounds if (r.competitor, r.synchronous, r.workload) == mine]


def _count(rounds: Sequence[Round]) -> str:
    """Return the rounds per fault; a range if they differ."""
    counts = Counter(r.fault for r in rounds).values() or [0]
    return "–".join(map(str, sorted({min(counts), max(counts)})))


def _figures(results: Results, title: str, mode: bool, workload: str) -> dict[str, _Figure | None]:
    """Return the cells of a row by column; None where nothing was measured."""
    rounds = _rounds(results, title, mode, workload)
    costs = [c for c in results.costs if (c.competitor, c.synchronous) == (title, mode)]
    cells = [
        *(_seconds([r.outage_s for r in rounds if r.fault == fault.name]) for fault in FAULTS),
        _seconds([r.whole_s for r in rounds]),
        _total([r.late for r in rounds if r.late is not None]),
        _total([r.lost for r in rounds]),
        _number([c.pss_mb for c in costs]),
        _number([c.cpu_percent for c in costs]),
        _percentage([percent for c in costs for percent in c.commits_percent]),
    ]
    row = dict(zip((*_COLUMNS, *_COST_COLUMNS), cells, strict=True))
    if any(r.unfenced for each in WORKLOADS for r in _rounds(results, title, mode, each)):
        # A tool cannot tell a killed node from one that may come back.
        for fault in (NODE_KILLED, NODE_FROZEN):
            if figure := row[fault.name]:
                row[fault.name] = replace(figure, unfenced=True)
    return row


def _seconds(values: Sequence[float]) -> _Figure | None:
    """Return the median and, if there are more values, the worst."""
    if not values:
        return None
    worst = f"–{_short(max(values))}" if len(values) > 1 else ""
    return _Figure(median(values), f"{_short(median(values))}{worst}")


def _short(seconds: float) -> str:
    return f"{seconds:.2f}" if seconds < 10 else f"{seconds:.0f}"


def _total(values: Sequence[int]) -> _Figure | None:
    return _Figure(sum(values), str(sum(values))) if values else None


def _number(values: Sequence[float]) -> _Figure | None:
    return _Figure(median(values), f"{median(values):,.0f}") if values else None


def _percentage(values: Sequence[float]) -> _Figure | None:
    """Return the median with its 95 % confidence interval, as in a notched box plot."""
    if not values:
        return None
    shown = f"{median(values):.0f}"
    if len(values) >= _LEAST_FOR_INTERVAL:
        low, _, high = quantiles(values)
        shown += f" ± {1.57 * (high - low) / sqrt(len(values)):.0f}"
    return _Figure(-median(values), shown)


def _best(column: Sequence[_Figure | None]) -> float | None:
    """Return the least value; None where all are the same."""
    values = {figure.value for figure in column if figure}
    return min(values) if len(values) > 1 else None


def _cell(figure: _Figure | None, *, bold: bool) -> str:
    if not figure:
        return "-"
    return (f"**{figure.shown}**" if bold else figure.shown) + (" †" if figure.unfenced else "")

"""The results as Markdown: a table for each mode, and the cells that miss the target. The manual
gets an excerpt."""

from itertools import product
from statistics import median

from bench.harm.faults import FAULTS, Fault
from bench.harm.results import (
    COMPETITORS,
    MEMBERS,
    MODES,
    PATRONI,
    PGREGENT,
    Cell,
    Entrant,
    Results,
)
from bench.harm.target import misses
from bench.tables import markdown

_TITLES = {PGREGENT: "pgregent", PATRONI: "Patroni"}
_PLACES = tuple(product(MODES, MEMBERS, FAULTS))
_EXCERPT = (
    *((name, 3) for name in ("primary-2", "primary-15", "primary-60", "everything-60")),
    *(("flapping", 3), ("dead", 3), ("standby-5", 2)),
)
"""Fault and members of the manual's rows. They show each kind of harm that pgregent does."""


def summary(cell: Cell | None) -> str:
    """Return a cell's downtime, and those of its counts that are not zero."""
    if cell is None:
        return "-"
    words: list[str] = []
    if harm := cell.harm:
        counts = {"L": harm.lost, "F": harm.failovers, "R": harm.restarts, "S": harm.sessions_cut}
        words.append(f"{harm.downtime_s:.1f}" if harm.downtime_s else "0")
        words += [f"{letter}{count}" for letter, count in counts.items() if count]
    return " ".join([*words, "failed"] if cell.failure else words)


def text(results: Results) -> str:
    """Return everything that was measured."""
    modes = [mode for mode in MODES if any(c.entrant.mode == mode for c in results.cells)]
    parts = [
        _setups(results),
        *(_table(results, mode) for mode in modes),
        verdict(results),
        _failures(results),
    ]
    return "".join(f"{part}\n" for part in parts if part)


def excerpt(results: Results) -> str:
    """Return the part of the page that a run writes: some rows, and the verdict on all cells."""
    faults = {fault.name: fault for fault in FAULTS}
    header = ["3 members", *(f"{_TITLES[name]}, {mode}" for mode in MODES for name in COMPETITORS)]
    rows = [
        [
            faults[name].title + ("" if members == 3 else f" ({members} members)"),
            *(cell for mode in MODES for cell in _cells(results, mode, members, faults[name])),
        ]
        for name, members in _EXCERPT
    ]
    parts = [_setups(results), markdown(header, rows), verdict(results), _failures(results)]
    return "".join(f"{part}\n" for part in parts if part)


def verdict(results: Results) -> str:
    """Say how many cells miss the target, and list them."""
    pairs = [_pair(results, *place) for place in _PLACES]
    missed = [
        f"- {_label(*place)}: {'; '.join(ways)}\n"
        for place in _PLACES
        if (ways := _misses(results, *place))
    ]
    met = sum(
        bool(own and patronis and patronis.harm and not misses(own, patronis))
        for own, patronis in pairs
    )
    words = f"Of {len(pairs)} cells, {met} meet the target and {len(missed)} miss it."
    if unknown := len(pairs) - met - len(missed):
        words += f" {unknown} lack a measurement to compare."
    return f"{words}\n\n{''.join(missed)}" if missed else f"{words}\n"


def _pair(results: Results, mode: str, members: int, fault: Fault) -> list[Cell | None]:
    """Return pgregent's cell and Patroni's."""
    return [results.find(Entrant(name, mode, members), fault.name) for name in (PGREGENT, PATRONI)]


def _misses(results: Results, mode: str, members: int, fault: Fault) -> list[str]:
    own, patronis = _pair(results, mode, members, fault)
    return misses(own, patronis) if own else []


def _label(mode: str, members: int, fault: Fault) -> str:
    return f"{mode}, {members} members, {fault.title}"


def _table(results: Results, mode: str) -> str:
    header = [mode, *(f"{_TITLES[name]}, {n} members" for n in MEMBERS for name in COMPETITORS)]
    rows = [
        [fault.title, *(cell for n in MEMBERS for cell in _cells(results, mode, n, fault))]
        for fault in FAULTS
    ]
    return markdown(header, rows)


def _cells(results: Results, mode: str, members: int, fault: Fault) -> list[str]:
    """Return pgregent's cell, bold if it misses the target, and Patroni's."""
    own, patronis = map(summary, _pair(results, mode, members, fault))
    return [f"**{own}**" if _misses(results, mode, members, fault) else own, patronis]


def _setups(results: Results) -> str:
    lines: list[str] = []
    for name in COMPETITORS:
        if cells := [cell for cell in results.cells if cell.entrant.competitor == name]:
            loads, dates = [cell.load for cell in cells], sorted({cell.date for cell in cells})
            lines.append(
                f"- {_TITLES[name]} {results.setups[name]}. Measured on {', '.join(dates)}, at a"
                f" median load of {median(loads):.1f} and at most {max(loads):.1f}.\n"
            )
    return "".join(lines)


def _failures(results: Results) -> str:
    return "\n".join(
        f"**{_TITLES[cell.entrant.competitor]}, {_label(*place)}, failed:** {cell.failure}\n"
        for place in _PLACES
        for cell in _pair(results, *place)
        if cell and cell.failure
    )

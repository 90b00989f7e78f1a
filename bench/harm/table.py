"""The results as Markdown: a table for each mode, and the cells that miss the target. The manual
gets an excerpt."""

from statistics import median

from bench.harm.faults import FAULTS, Fault, faults_of
from bench.harm.results import (
    COMPETITORS,
    LAYOUTS,
    MODES,
    PATRONI,
    PGREGENT,
    SITES,
    Cell,
    Entrant,
    Results,
)
from bench.harm.target import misses
from bench.tables import markdown

TITLES = {PGREGENT: "pgregent", PATRONI: "Patroni"}
_PLACES = tuple((mode, members, fault) for mode, members in LAYOUTS for fault in faults_of(mode))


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
    parts = [
        _setup(results),
        *(_table(results, mode) for mode in (*MODES, SITES)),
        verdict(results),
        _failures(results),
    ]
    return "".join(f"{part}\n" for part in parts if part)


def excerpt(results: Results) -> str:
    """Return the manual's table: the cells with three members, in words and without a verdict."""
    header = ["fault", *(f"{TITLES[name]}, {mode}" for mode in MODES for name in COMPETITORS)]
    rows = [
        [fault.title, *(_in_words(c) for mode in MODES for c in _pair(results, mode, 3, fault))]
        for fault in FAULTS
    ]
    return f"{_measured_part(header, rows)}\n"


def _in_words(cell: Cell | None) -> str:
    if cell is None:
        return "-"
    words: list[str] = []
    if harm := cell.harm:
        words.append(f"{harm.downtime_s:.1f} s" if harm.downtime_s else "0 s")
        counts = {
            "failover": harm.failovers,
            "lost row": harm.lost,
            "cut session": harm.sessions_cut,
        }
        words += [f"{n} {noun}{'s' * (n > 1)}" for noun, n in counts.items() if n]
    return ", ".join([*words, "failed"] if cell.failure else words)


def _measured_part(header: list[str], rows: list[list[str]]) -> str:
    """Return the table without its empty rows and columns; nothing if all are empty."""
    rows = [row for row in rows if set(row[1:]) != {"-"}]
    kept = [i for i in range(len(header)) if any(row[i] != "-" for row in rows)]
    header, *rows = [[row[i] for i in kept] for row in (header, *rows)]
    return markdown(header, rows) if rows else ""


def verdict(results: Results) -> str:
    """Say how many cells miss the target, and list them."""
    pairs = [pair for place in _PLACES if any(pair := _pair(results, *place))]
    missed = [
        f"- {_label(*place)}: {'; '.join(ways)}\n"
        for place in _PLACES
        if (ways := _misses(results, *place))
    ]
    met = sum(
        bool(own and patronis and patronis.harm and not misses(own, patronis))
        for own, patronis in pairs
    )
    words = (
        f"This run has {len(pairs)} of the {len(_PLACES)} cases."
        f" The target is met in {met} and missed in {len(missed)}."
    )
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
    layout = mode if mode == SITES else f"{mode}, {members} members"
    return f"{layout}, {fault.title}"


def _table(results: Results, mode: str) -> str:
    counts = [members for of, members in LAYOUTS if of == mode]
    header = [mode, *(f"{TITLES[name]}, {n} members" for n in counts for name in COMPETITORS)]
    rows = [
        [fault.title, *(cell for n in counts for cell in _cells(results, mode, n, fault))]
        for fault in faults_of(mode)
    ]
    return _measured_part(header, rows)


def _cells(results: Results, mode: str, members: int, fault: Fault) -> list[str]:
    """Return pgregent's cell, bold if it misses the target, and Patroni's."""
    own, patronis = map(summary, _pair(results, mode, members, fault))
    return [f"**{own}**" if _misses(results, mode, members, fault) else own, patronis]


def _setup(results: Results) -> str:
    loads = [cell.load for cell in results.cells]
    return (
        f"Measured on {results.cells[0].date}: {results.setup},"
        f" then a median load of {median(loads):.1f} and at most {max(loads):.1f}.\n"
    )


def _failures(results: Results) -> str:
    return "\n".join(
        f"**{TITLES[cell.entrant.competitor]}, {_label(*place)}, failed:** {cell.failure}\n"
        for place in _PLACES
        for cell in _pair(results, *place)
        if cell and cell.failure
    )

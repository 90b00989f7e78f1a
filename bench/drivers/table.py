"""The table for the manual, and which targets pgregent meets."""

from collections.abc import Callable, Sequence

from bench.drivers.results import FAULTS, GATE, HAPROXY, TEST_CLIENT, Case, Effect, Results
from bench.harm.results import PATRONI, PGREGENT
from bench.tables import markdown
from tests.rigs.applications.running import DRIVERS

_EXTRA_S, _LONGEST_S = 1, 15
_TOOLS = {PGREGENT: "pgregent", PATRONI: "Patroni"}
_WAYS = ((PGREGENT, GATE), (PGREGENT, HAPROXY), (PATRONI, HAPROXY))


def _pause(effect: Effect) -> float:
    return max(effect.worker_pauses_s)


def _is_late(case: Case, effect: Effect) -> bool:
    [own] = (one for one in case.effects if (one.way, one.client) == (GATE, TEST_CLIENT))
    return effect.way == GATE and round(_pause(effect) - _pause(own), 2) > _EXTRA_S


def _is_long(_: Case, effect: Effect) -> bool:
    return effect.way == HAPROXY and (_pause(effect) > _LONGEST_S or effect.hanging > 0)


_TARGETS: dict[str, Callable[[Case, Effect], bool]] = {
    f"Through the gate, at most {_EXTRA_S} s more than the test client": _is_late,
    f"Through HAProxy, at most {_LONGEST_S} s": _is_long,
    "No lost row and no hanging worker": lambda _, effect: effect.lost + effect.hanging > 0,
}
"""Each with the test of whether a client misses it."""


def cell(effects: Sequence[Effect]) -> str:
    """Return the longest pause of any worker."""
    if not effects:
        return "-"
    longest = max(map(_pause, effects))
    return f"over {int(longest)}" if any(one.hanging for one in effects) else f"{longest:.1f}"


def verdicts(cases: Sequence[Case]) -> list[str]:
    """Return the verdict on each target. It is met only if every fault was measured."""
    own = [case for case in cases if case.tool == PGREGENT]
    is_complete = {case.fault for case in own} == set(FAULTS) and all(c.effects for c in own)
    found: list[str] = []
    for misses in _TARGETS.values():
        if clients := sorted({e.client for case in own for e in case.effects if misses(case, e)}):
            found.append(f"**missed** by {', '.join(clients)}")
        else:
            found.append("met" if is_complete else "not fully measured")
    return found


def _readers_verdict(cases: Sequence[Case]) -> str:
    errors = [item for case in cases for item in case.reader_errors.items()]
    if failed := sorted({name for name, count in errors if count}):
        return f"**missed** by {', '.join(failed)}"
    return "met" if errors else "not measured"


def _rows(cases: Sequence[Case], tool: str, way: str) -> list[list[str]]:
    seen = [(c.fault, e) for c in cases for e in c.effects if (c.tool, e.way) == (tool, way)]
    rows = [[f"**{_TOOLS[tool]}, {way}**", *[""] * (len(FAULTS) + 1)]]
    for client in (TEST_CLIENT, *DRIVERS):
        cells = [[e for name, e in seen if (name, e.client) == (fault, client)] for fault in FAULTS]
        rows.append([client, *map(cell, cells), str(sum(e.lost for each in cells for e in each))])
    return rows if seen else []


def excerpt(results: Results) -> str:
    """Return the manual's table, which has the slowest of the drivers."""
    rows = []
    for tool, way in _WAYS:
        seen = [(c.fault, e) for c in results.cases for e in c.effects if c.tool == tool]
        seen = [(fault, e) for fault, e in seen if e.way == way and e.client in DRIVERS]
        cells = [cell([e for name, e in seen if name == fault]) for fault in FAULTS]
        rows.append([f"{_TOOLS[tool]}, {way}", *cells, str(sum(e.lost for _, e in seen))])
    return f"{_times(rows)}\n"


def _setup(results: Results, tool: str) -> str:
    cases = [case for case in results.cases if case.tool == tool]
    failed = ", ".join(case.fault for case in cases if not case.effects)
    strays = sum(bool(case.stray_sessions) for case in cases)
    moved = f" In {strays} of the cases, some sessions were not on the first host before the fault."
    return (
        f"- {_TOOLS[tool]} {results.setups[tool]}, and at most {max(c.load for c in cases)} after"
        f" a fault. Rounds: {sum(case.fault == cases[0].fault for case in cases)}."
        f"{moved if strays else ''}"
        f"{f' These cases failed: {failed}.' if failed else ''}\n"
    )


def text(results: Results) -> str:
    rows = [row for tool, way in _WAYS for row in _rows(results.cases, tool, way)]
    setups = "".join(_setup(results, tool) for tool in results.setups)
    targets = list(zip(_TARGETS, verdicts(results.cases), strict=True))
    targets.append(
        ("No error for a reader whose standby keeps running", _readers_verdict(results.cases))
    )
    return "\n".join([setups, _times(rows), markdown(["pgregent's target", "result"], targets), ""])


def _times(rows: list[list[str]]) -> str:
    return markdown(["seconds without writes", *FAULTS.values(), "lost rows"], rows)

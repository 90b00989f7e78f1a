"""The results as Markdown: each case beside its floor and its target, and the phases. The manual
gets an excerpt."""

from collections.abc import Callable, Sequence
from statistics import median

from bench.floor import Script
from bench.measurement import Measurement
from bench.tables import markdown
from bench.targets.cases import CASES, Case
from bench.targets.results import Results
from bench.workloads import BULK_LOAD, EMPTY, IN_USE, RATE
from pgregent.agent.downtime import PHASES

_TITLES = {EMPTY: "empty", IN_USE: "in use", BULK_LOAD: "in use, with a bulk load"}
_DOWNTIME = ("rounds", "median", "worst", "floor", "target", "result", "lost rows")
_MISSED = "**missed**"

Cells = Callable[[Results, str, Case], list[str]]
_PHASE_TITLES = tuple("elected" if phase == "appointed" else phase for phase in PHASES)


def text(results: Results) -> str:
    """Return everything that was measured."""
    paragraphs = [
        _setup(results),
        _table(results, "write downtime, ms", _DOWNTIME, _downtime),
        *_notes(results),
        _table(results, "median of each phase, ms", _PHASE_TITLES, _phases),
    ]
    return "\n".join(paragraphs) + "\n"


def excerpt(results: Results) -> str:
    """Return the part of the page that `make bench` writes: a column for each workload."""
    rows = [
        [
            case.title,
            *(_short_downtime(results, workload, case) for workload in _TITLES),
            str(sum(r.measured.lost for r in results.rounds if r.case == case.name)),
        ]
        for case in CASES
        if any(r.case == case.name for r in results.rounds)
    ]
    paragraphs = [
        _setup(results),
        markdown(["ms, median–worst (floor)", *_TITLES.values(), "lost rows"], rows),
        *filter(None, [_rates(results, IN_USE)]),
    ]
    if failed := [f"`{f.case}`, {_TITLES[f.workload]}" for f in results.failures]:
        paragraphs.append(f"Rounds that failed, and are not included: {'; '.join(failed)}.\n")
    return "\n".join(paragraphs) + "\n"


def _setup(results: Results) -> str:
    return f"Measured on {results.date} at pgbench scale {results.scale}: {results.machine}.\n"


def _short_downtime(results: Results, workload: str, case: Case) -> str:
    if not results.of(workload, case.name):
        return "-"
    _, middle, worst, floor, _, verdict, _ = _downtime(results, workload, case)
    return (
        f"**{middle}**–{worst} ({floor})" if verdict == _MISSED else f"{middle}–{worst} ({floor})"
    )


def _table(results: Results, title: str, header: Sequence[str], cells: Cells) -> str:
    rows: list[list[str]] = []
    for workload, heading in _TITLES.items():
        if cases := [case for case in CASES if results.of(workload, case.name)]:
            rows.append([f"**{heading}**", *[""] * len(header)])
            rows += [[case.title, *cells(results, workload, case)] for case in cases]
    return markdown([title, *header], rows)


def _times(rounds: Sequence[Measurement]) -> list[float]:
    return [each.downtime_ms for each in rounds]


def _downtime(results: Results, workload: str, case: Case) -> list[str]:
    rounds = results.of(workload, case.name)
    middle, comparison = median(_times(rounds)), ["-"] * 3
    if floors := _times(results.of(workload, case.floor)):
        target = case.target_ms(workload, median(floors))
        verdict = "met" if middle <= target else _MISSED
        comparison = [f"{median(floors):,.0f}", f"{target:,.0f}", verdict]
    lost = sum(each.lost for each in rounds)
    return [
        str(len(rounds)),
        f"{middle:,.0f}",
        f"{max(_times(rounds)):,.0f}",
        *comparison,
        str(lost),
    ]


def _phases(results: Results, workload: str, case: Case) -> list[str]:
    """A phase that a failover did not go through counts as zero."""
    timed = [each.phases_ms for each in results.of(workload, case.name) if each.phases_ms]
    return [
        f"{median(each.get(phase, 0) for each in timed):,.0f}"
        if any(phase in each for each in timed)
        else "-"
        for phase in PHASES
    ]


def _rates(results: Results, workload: str) -> str:
    """Say what pgbench reached: a small machine cannot keep up with the requested rate."""
    own = [each.rate for case in CASES for each in results.of(workload, case.name)]
    floor = [each.rate for script in Script for each in results.of(workload, script)]
    if not own or not floor:
        return ""
    return (
        f"{_TITLES[workload].capitalize()}, pgbench reached a median of {median(own):,.0f} of "
        f"{RATE:,} transactions/s before the fault, and {median(floor):,.0f} on the floor's "
        "servers.\n"
    )


def _notes(results: Results) -> list[str]:
    notes = [note for workload in (IN_USE, BULK_LOAD) if (note := _rates(results, workload))]
    for case in dict.fromkeys(r.case for r in results.rounds if r.measured.copy_committed):
        early = [each.copy_committed for each in results.of(BULK_LOAD, case)]
        notes.append(
            f"The bulk load ended before writes stopped in {sum(early)} of {len(early)} rounds of "
            f"`{case}`.\n"
        )
    return notes + [
        f"**A round of `{f.case}` failed ({_TITLES[f.workload]}):** {f.why}\n"
        for f in results.failures
    ]

"""The results as Markdown: each case beside its floor and its target, and the phases. The manual
gets an excerpt."""

from collections.abc import Callable, Iterable, Mapping, Sequence
from statistics import linear_regression, median

from bench.floor import Script
from bench.measurement import ETCD_LEADERS, Measurement
from bench.tables import markdown
from bench.targets.cases import CASES, MORE_ROUND_TRIPS, STREAMS_AGAIN_S, SYNC_POSTGRES, Case, Fault
from bench.targets.results import Results
from bench.workloads import BULK_LOAD, DELAYS, EMPTY, IN_USE, RATE
from pgregent.agent.downtime import PHASES

_TITLES = {EMPTY: "empty", IN_USE: "in use", BULK_LOAD: "in use, with a bulk load"}
_DELAY_TITLES = {name: f"round trip of {ms} ms" for name, ms in DELAYS.items()}
_ALL_TITLES = _TITLES | _DELAY_TITLES
_DOWNTIME = ("rounds", "median", "worst", "floor", "target", "result", "lost rows")
_MISSED = "**missed**"

Cells = Callable[[Results, str, Case], list[str]]
_PHASE_TITLES = tuple("elected" if phase == "appointed" else phase for phase in PHASES)


def text(results: Results) -> str:
    """Return everything that was measured."""
    paragraphs = [
        _setup(results),
        _table(results, _TITLES, "write downtime, ms", _DOWNTIME, _downtime),
        _streams_again(results),
        _round_trips(results),
        _table(
            results, _DELAY_TITLES, "median ms (rounds), by etcd's leader", ETCD_LEADERS, _by_leader
        ),
        *_notes(results),
        _table(results, _ALL_TITLES, "median of each phase, ms", _PHASE_TITLES, _phases),
    ]
    return "\n".join(filter(None, paragraphs)) + "\n"


def excerpt(results: Results) -> str:
    """Return the part of the page that `make bench` writes: a column for each workload."""
    rows = [
        [
            case.title,
            *(_short_downtime(results, workload, case) for workload in _TITLES),
            _lost(results, _TITLES, case),
        ]
        for case in CASES
        if any(results.of(workload, case.name) for workload in _TITLES)
    ]
    paragraphs = [
        _setup(results),
        markdown(["ms, median–worst (floor)", *_TITLES.values(), "lost rows"], rows),
        _rates(results, IN_USE),
        _streams_again(results),
        _round_trips(results),
    ]
    if failed := [f"`{f.case}`, {f.workload}" for f in results.failures]:
        paragraphs.append(f"Rounds that failed, and are not included: {'; '.join(failed)}.\n")
    return "\n".join(filter(None, paragraphs)) + "\n"


def _setup(results: Results) -> str:
    return f"Measured on {results.date} at pgbench scale {results.scale}: {results.machine}.\n"


def _short_downtime(results: Results, workload: str, case: Case) -> str:
    if not results.of(workload, case.name):
        return "-"
    _, middle, worst, floor, _, verdict, _ = _downtime(results, workload, case)
    return (
        f"**{middle}**–{worst} ({floor})" if verdict == _MISSED else f"{middle}–{worst} ({floor})"
    )


def _table(
    results: Results, workloads: Mapping[str, str], title: str, header: Sequence[str], cells: Cells
) -> str:
    rows: list[list[str]] = []
    for workload, heading in workloads.items():
        if cases := [case for case in CASES if results.of(workload, case.name)]:
            rows.append([f"**{heading}**", *[""] * len(header)])
            rows += [[case.title, *cells(results, workload, case)] for case in cases]
    return markdown([title, *header], rows) if rows else ""


def _times(rounds: Sequence[Measurement]) -> list[float]:
    return [each.downtime_ms for each in rounds]


def _lost(results: Results, workloads: Iterable[str], case: Case) -> str:
    return str(sum(each.lost for name in workloads for each in results.of(name, case.name)))


def _downtime(results: Results, workload: str, case: Case) -> list[str]:
    rounds = results.of(workload, case.name)
    middle, comparison = median(_times(rounds)), ["-"] * 3
    if (floor := results.median_ms(workload, case.floor)) is not None:
        comparison[0] = f"{floor:,.0f}"
        synchronous = results.median_ms(workload, SYNC_POSTGRES.name)
        if (target := case.target_ms(workload, floor, synchronous)) is not None:
            comparison[1:] = [f"{target:,.0f}", "met" if middle <= target else _MISSED]
    return [
        str(len(rounds)),
        f"{middle:,.0f}",
        f"{max(_times(rounds)):,.0f}",
        *comparison,
        _lost(results, [workload], case),
    ]


def _streams_again(results: Results) -> str:
    own, floor = (
        [s for each in results.of(BULK_LOAD, name) if (s := each.streams_again_s) is not None]
        for name in (Fault.SWITCHOVER, Script.SWITCHOVER)
    )
    if not own or not floor:
        return ""
    target = max(STREAMS_AGAIN_S, median(floor))
    return (
        f"After a switchover in a bulk load, the old primary streamed again in {median(own):.1f}–"
        f"{max(own):.1f} s (floor {median(floor):.1f} s). The target of {target:.1f} s is "
        f"{'met' if median(own) <= target else _MISSED}.\n"
    )


def _round_trips(results: Results) -> str:
    """Return the medians at each delay, and the round trips: the slope of a line through them."""
    rows = [
        [case.title, *_delay_cells(results, case), _lost(results, DELAYS, case)]
        for case in CASES
        if any(results.of(name, case.name) for name in DELAYS)
    ]
    delays = [f"{ms} ms" for ms in DELAYS.values()]
    more = f"more than the floor (target {MORE_ROUND_TRIPS})"
    header = ["median ms (floor), by round trip", *delays, "round trips", more, "lost rows"]
    return markdown(header, rows) if rows else ""


def _delay_cells(results: Results, case: Case) -> list[str]:
    medians = {
        ms: (own, floor)
        for name, ms in DELAYS.items()
        if (own := results.median_ms(name, case.name)) is not None
        and (floor := results.median_ms(name, case.floor)) is not None
    }
    cells = [
        "{:,.0f} ({:,.0f})".format(*medians[ms]) if ms in medians else "-" for ms in DELAYS.values()
    ]
    if len(medians) < 2:
        return [*cells, "-", "-"]
    own, floor = (
        linear_regression(list(medians), times).slope
        for times in zip(*medians.values(), strict=True)
    )
    more = round(own - floor, 1)
    verdict = f"{more}" if more <= MORE_ROUND_TRIPS else f"**{more}**"
    return [*cells, f"{own:z.1f} ({floor:z.1f})", verdict]


def _by_leader(results: Results, workload: str, case: Case) -> list[str]:
    rounds = results.of(workload, case.name)
    groups = [[each for each in rounds if each.etcd_leader == name] for name in ETCD_LEADERS]
    return [f"{median(_times(group)):,.0f} ({len(group)})" if group else "-" for group in groups]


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
        f"**A round of `{f.case}` failed ({f.workload}):** {f.why}\n" for f in results.failures
    ]

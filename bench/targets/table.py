"""The results as Markdown: each case beside its floor and its target, and the phases."""

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from statistics import median

from bench.measurement import ETCD_LEADERS, Measurement
from bench.tables import markdown
from bench.targets.cases import CASES, TARGETS, Case, Fault
from bench.targets.results import Results
from bench.workloads import ALL, ARCHIVING, BULK_LOAD, DELAYS, EMPTY, IN_USE, SEGMENTS
from pgregent.member.history.decisions.phases import PHASES

_TITLES = {
    EMPTY: "",
    IN_USE: "pgbench",
    BULK_LOAD: "bulk load",
    ARCHIVING: "archiving",
    **{name: f"{ms} ms" for name, ms in DELAYS.items()},
    **{name: f"{mb} MB segments" for name, mb in SEGMENTS.items()},
}
_DOWNTIME = ("write downtime, ms", "rounds", "median", "worst", "floor", "target", "result")
_SWITCHOVER = ("median (floor)", "all pauses, ms", "all stream again, s")
_LOAD = ("median (floor)", "downtime, ms", "transactions/s", "archived files")
_POSITION = ("median (floor)", "segment used at the fault", "at the new timeline")
_PHASES = ("median, ms", *("elected" if phase == "appointed" else phase for phase in PHASES))
_LEADERS = ("median ms, by etcd's leader", *ETCD_LEADERS)

Figure = Callable[[Measurement], float | None]


@dataclass(frozen=True, slots=True)
class _Row:
    """The rounds of one case under one workload, and those of its floor."""

    workload: str
    case: Case
    own: Sequence[Measurement]
    floor: Sequence[Measurement]

    @property
    def title(self) -> str:
        case = self.case.fault if self.case.synchronous else self.case.title
        return ", ".join(filter(None, [case, _TITLES[self.workload]]))

    def both(self, figure: Figure, style: str = ",.0f") -> str:
        return f"{_median(self.own, figure, style)} ({_median(self.floor, figure, style)})"


def text(results: Results) -> str:
    """Return everything that was measured."""
    rows = _rows(results)
    return _join(
        *_summary(results, rows),
        *_profile(rows),
        _table(_LOAD, _load, [row for row in rows if row.own[0].rate]),
        _table(_POSITION, _position, rows),
        _table(_LEADERS, _by_leader, [row for row in rows if row.workload in DELAYS]),
        *(f"**A round of `{f.case}` failed ({f.workload}):** {f.why}\n" for f in results.failures),
    )


def _join(*paragraphs: str) -> str:
    return "\n".join(filter(None, paragraphs)) + "\n"


def _rows(results: Results) -> list[_Row]:
    return [
        _Row(workload, case, own, results.of(workload, case.floor))
        for case in CASES
        for workload in ALL
        if (own := results.of(workload, case.name))
    ]


def _summary(results: Results, rows: Sequence[_Row]) -> list[str]:
    return [
        f"Measured on {results.date} at pgbench scale {results.scale}: {results.machine}.\n",
        _table(_DOWNTIME, _downtime, rows),
        _lost(_rows(results)),
        *map(_load_ended, rows),
    ]


def _profile(rows: Sequence[_Row]) -> list[str]:
    return [
        _table(_SWITCHOVER, _switchover, [r for r in rows if r.case.fault is Fault.SWITCHOVER]),
        _table(_PHASES, _phases, rows),
    ]


def _table(header: Sequence[str], cells: Callable[[_Row], list[str]], rows: Sequence[_Row]) -> str:
    return markdown(header, [[row.title, *cells(row)] for row in rows]) if rows else ""


def _median(rounds: Sequence[Measurement], figure: Figure, style: str = ",.0f") -> str:
    values = [value for each in rounds if (value := figure(each)) is not None]
    return format(median(values), style) if values else "-"


def _downtime_ms(measured: Measurement) -> float:
    return measured.downtime_ms


def _downtime(row: _Row) -> list[str]:
    times, verdict = [each.downtime_ms for each in row.own], ["-", "-"]
    if row.floor and (target := TARGETS.get((row.workload, row.case.name))):
        limit = target.limit_ms(median(each.downtime_ms for each in row.floor))
        is_met = median(times) < limit and not any(each.lost for each in row.own)
        verdict = [f"{target} = {limit:,.0f}", "met" if is_met else "**missed**"]
    figures = (f"{value:,.0f}" for value in (len(times), median(times), max(times)))
    return [*figures, _median(row.floor, _downtime_ms), *verdict]


def _switchover(row: _Row) -> list[str]:
    return [row.both(lambda m: m.pauses_ms), row.both(lambda m: m.streams_again_s, ".1f")]


def _load(row: _Row) -> list[str]:
    return [row.both(_downtime_ms), row.both(lambda m: m.rate), row.both(lambda m: m.archived)]


def _position(row: _Row) -> list[str]:
    return [
        row.both(lambda m: m.segment_at_fault, ".0%"),
        row.both(lambda m: m.segment_at_fork, ".0%"),
    ]


def _by_leader(row: _Row) -> list[str]:
    groups = ([each for each in row.own if each.etcd_leader == name] for name in ETCD_LEADERS)
    return [_median(group, _downtime_ms) for group in groups]


def _phases(row: _Row) -> list[str]:
    """A phase that a failover did not go through counts as zero."""
    timed = [each.phases_ms for each in row.own if each.phases_ms]
    return [
        f"{median(each.get(phase, 0) for each in timed):,.0f}"
        if any(phase in each for each in timed)
        else "-"
        for phase in PHASES
    ]


def _lost(rows: Sequence[_Row]) -> str:
    losses = [f"{n} ({row.title})" for row in rows if (n := sum(each.lost for each in row.own))]
    return f"Acknowledged rows that pgregent lost: {'; '.join(losses) or 'none'}.\n"


def _load_ended(row: _Row) -> str:
    own, floor = (sum(each.copy_committed for each in side) for side in (row.own, row.floor))
    if not own and not floor:
        return ""
    return (
        f"The bulk load ended before writes stopped in {own} rounds of `{row.case.name}`, and in"
        f" {floor} of its floor.\n"
    )

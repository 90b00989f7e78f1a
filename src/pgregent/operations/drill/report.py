"""The results of a drill, and the JSON file that stores them for comparison with the next one."""

import json
import time
from collections import Counter
from collections.abc import Mapping, Sequence
from dataclasses import asdict, dataclass
from pathlib import Path
from typing import Any

from pgregent.operations.drill.downtime import Figures, figures
from pgregent.operations.drill.history import Attempt
from pgregent.operations.drill.rounds import Round
from pgregent.operations.drill.run import Drill
from pgregent.operations.drill.verdict import LOST, REPEATED, Violation

VERSION = 1
_VIOLATIONS_MAX = 100


@dataclass(frozen=True, slots=True, kw_only=True)
class Rows:
    """How many rows clients inserted, and what became of them."""

    acknowledged: int
    lost: int
    """Acknowledged, but missing from the table."""
    repeated: int
    """In the table more than once."""
    unexplained: int
    """In the table, although the insert was reported as failed or was never attempted."""
    in_doubt: int
    """The connection was lost before the server answered."""
    in_doubt_there: int


@dataclass(frozen=True, slots=True, kw_only=True)
class FaultSummary:
    """All rounds of one fault."""

    fault: str
    rounds: int
    outage_ms: Figures
    whole_s: Figures
    errors: int


@dataclass(frozen=True, slots=True)
class PreviousReport:
    """The median downtime in an earlier report, in milliseconds: overall, and per fault."""

    file: str
    outage_ms: float
    faults: Mapping[str, float]


@dataclass(frozen=True, slots=True, kw_only=True)
class Report:
    """One drill with at least one round."""

    v: int
    scope: str
    began: str
    seconds: int
    synchronous: bool
    """Whether commits waited for a standby."""
    trouble: str
    """Why the drill ended early; empty if it did not."""
    rows: Rows
    outage_ms: Figures
    whole_s: Figures
    faults: Sequence[FaultSummary]
    rounds: Sequence[Round]
    errors: Mapping[str, int]
    """The errors that clients received, each with its count."""
    violations: Sequence[str]
    last: PreviousReport | None

    def previous_median(self, fault: str) -> float | None:
        """Return this fault's median downtime in the previous report, in milliseconds."""
        return None if self.last is None else self.last.faults.get(fault)


def report(drill: Drill, scope: str, last: PreviousReport | None) -> Report:
    """Build the report of a drill that has completed at least one round."""
    rounds = drill.rounds
    errors = (a.detail.partition("\n")[0] for a in drill.history if a.outcome != "ok")
    return Report(
        v=VERSION,
        scope=scope,
        began=time.strftime("%Y-%m-%dT%H:%M:%S%z", time.localtime(drill.began)),
        seconds=round(drill.seconds),
        synchronous=drill.synchronous,
        trouble=drill.trouble,
        rows=count_rows(drill),
        outage_ms=figures([r.outage_ms for r in rounds]),
        whole_s=figures([r.whole_s for r in rounds]),
        faults=[_summarise_fault(f, rounds) for f in dict.fromkeys(r.fault for r in rounds)],
        rounds=rounds,
        errors=dict(Counter(errors).most_common()),
        violations=[_describe(drill, v) for v in drill.violations[:_VIOLATIONS_MAX]],
        last=last,
    )


def count_rows(drill: Drill) -> Rows:
    """Count the clients' rows by what became of them."""
    outcomes = Counter(attempt.outcome for attempt in drill.history)
    kinds = Counter(violation.kind for violation in drill.violations)
    there = set(drill.keys)
    return Rows(
        acknowledged=outcomes["ok"],
        lost=kinds[LOST],
        repeated=kinds[REPEATED],
        unexplained=kinds.total() - kinds[LOST] - kinds[REPEATED],
        in_doubt=outcomes["unknown"],
        in_doubt_there=sum(a.outcome == "unknown" and a.key in there for a in drill.history),
    )


def _describe(drill: Drill, violation: Violation) -> str:
    what = violation.what
    if not isinstance(what, Attempt):
        return f"{violation.kind}: key {what}"
    sent, answered = (drill.began + moment - drill.moment for moment in (what.start, what.end))
    return (
        f"{violation.kind}: key {what.key}, sent at {_clock(sent)}, answered at {_clock(answered)}"
    )


def _clock(at: float) -> str:
    return time.strftime("%H:%M:%S", time.localtime(at)) + f"{at % 1:.3f}"[1:]


def _summarise_fault(fault: str, rounds: Sequence[Round]) -> FaultSummary:
    own = [r for r in rounds if r.fault == fault]
    return FaultSummary(
        fault=fault,
        rounds=len(own),
        outage_ms=figures([r.outage_ms for r in own]),
        whole_s=figures([r.whole_s for r in own]),
        errors=sum(r.errors for r in own),
    )


def as_json(found: Report) -> str:
    """Return the content of the JSON file."""
    return json.dumps(asdict(found), indent=2, ensure_ascii=False) + "\n"


def read_previous(folder: Path) -> PreviousReport | None:
    """Return the newest readable report in the folder. File names begin with a timestamp."""
    for file in sorted(folder.glob("*.json"), reverse=True):
        try:
            found: Any = json.loads(file.read_text(encoding="utf-8"))
            if found["v"] == VERSION:
                medians = {f["fault"]: float(f["outage_ms"]["median"]) for f in found["faults"]}
                return PreviousReport(file.name, float(found["outage_ms"]["median"]), medians)
        except OSError, ValueError, KeyError, TypeError:
            continue
    return None

"""Measure write downtime through the gate for each fault, and the lower bound between rounds.

python -m bench.failover --rounds 10 --faults a,b,c,d,e,f,f2 --json failover.json
"""

import argparse
import json
import sys
import time
from collections.abc import Callable, Sequence
from contextlib import ExitStack
from dataclasses import asdict, dataclass, field
from pathlib import Path
from typing import Any, Generic

from bench.damping import stop_damping
from bench.floor import Floor, Script
from bench.measurement import Measurement
from bench.tables import Figures, markdown, print_progress, show_logs_on_failure
from pgregent.adapters.faults import frozen, kill_at_once
from pgregent.drill.verdict import LOST
from tests.cluster import servers
from tests.cluster.cluster import Cluster
from tests.cluster.faults import TERM, HeldSession, kill_node, kill_postgres, some, wait_new_agent
from tests.cluster.processes import send
from tests.cluster.trial import C, Trial, Trials

_FREEZE_S = 20.0
COMMITS_AFTER_FAULT = 100


@dataclass(frozen=True, slots=True)
class Fault(Generic[C]):
    """`inject` waits until writes have resumed, and returns the time of the fault."""

    name: str
    title: str
    inject: Callable[[Trial[C]], float]
    nodes: int = 3


@dataclass(frozen=True, slots=True)
class Round:
    """One fault: milliseconds without an acknowledgement, rows acknowledged, violations.

    `cut`: attempts that were not acknowledged. `beside_ms`: the downtime at each other entry point.
    """

    fault: str
    outage_ms: float
    resumed_ms: float
    acknowledged: int
    lost: int
    cut: int
    beside_ms: dict[str, float] = field(default_factory=dict[str, float])


def _kill_primary_postgres(trial: Trial) -> float:
    fault = kill_postgres(trial.cluster, trial.primary)
    trial.wait_writes(fault, COMMITS_AFTER_FAULT)
    return fault


def _kill_primary_node(trial: Trial) -> float:
    fault = kill_node(trial.cluster, trial.primary)
    trial.wait_writes(fault, COMMITS_AFTER_FAULT)
    return fault


def _kill_primary_agent(trial: Trial) -> float:
    agent = some(trial.cluster.node(trial.primary).agent, "agent")
    with HeldSession(trial.cluster.dsn) as session:
        fault = kill_at_once([agent])
        wait_new_agent(trial.cluster, trial.primary, agent)
        trial.wait_writes(time.monotonic(), COMMITS_AFTER_FAULT)
        if not session.intact():
            raise AssertionError("a session was lost")
    return fault


def freeze(trial: Trial[C], member: str) -> float:
    with frozen(trial.cluster.all_processes_of(member)) as fault:
        trial.wait_writes(fault, COMMITS_AFTER_FAULT)
        time.sleep(max(0.0, fault + _FREEZE_S - time.monotonic()))
    return fault


def _freeze_primary(trial: Trial) -> float:
    return freeze(trial, trial.primary)


def _stop_agent(trial: Trial, member: str) -> float:
    agent = some(trial.cluster.node(member).agent, "agent")
    fault = time.monotonic()
    send([agent], TERM)
    trial.cluster.wait_gone({agent})
    trial.wait_writes(time.monotonic(), COMMITS_AFTER_FAULT)
    return fault


def _stop_primary_agent(trial: Trial) -> float:
    return _stop_agent(trial, trial.primary)


def _kill_standby_node(trial: Trial) -> float:
    fault = kill_node(trial.cluster, trial.standbys[0])
    trial.wait_writes(fault, 4 * COMMITS_AFTER_FAULT)
    return fault


def _freeze_standby(trial: Trial) -> float:
    return freeze(trial, trial.standbys[0])


def _stop_standby_agent(trial: Trial) -> float:
    return _stop_agent(trial, trial.standbys[0])


def wait_without_fault(trial: Trial[C]) -> float:
    moment = time.monotonic()
    trial.wait_writes(moment, 4 * COMMITS_AFTER_FAULT)
    return moment


NOISE = "none"
FAULTS = (
    Fault(NOISE, "no fault: the noise of this machine", wait_without_fault),
    Fault("a", "a: PostgreSQL of the primary killed", _kill_primary_postgres),
    Fault("b", "b: the primary's whole node killed", _kill_primary_node),
    Fault("c", "c: the primary's agent killed", _kill_primary_agent),
    Fault("d", "d: the primary's whole node frozen for 20 s", _freeze_primary),
    Fault("e", "e: the primary's agent stopped", _stop_primary_agent),
    Fault("f", "f: a standby's node killed", _kill_standby_node),
    Fault("f", "f: a standby's node frozen for 20 s", _freeze_standby),
    Fault("f2", "two nodes: the standby's node killed", _kill_standby_node, 2),
    Fault("f2", "two nodes: the standby frozen for 20 s", _freeze_standby, 2),
    Fault("f2", "two nodes: the standby's agent stopped", _stop_standby_agent, 2),
)


def measure(trials: Trials[C], fault: Fault[C]) -> Round:
    """Inject the fault once; afterwards wait for a healthy cluster, and check its rows."""
    with trials.trial() as trial:
        moment = fault.inject(trial)
        found = trial.outage(moment)
        entries = trial.cluster.other_entries()
        other_entries_ms = {name: trial.outage(moment, name).gap * 1000 for name in entries}
        trial.cluster.wait_healthy(timeout=120)
    for violation in trial.violations:
        print_progress(violation)
    lost = {text.partition(": ")[2] for text in trial.violations if LOST in text}
    acked = sum(attempt.outcome == "ok" for attempt in trial.history)
    cut = len(trial.not_acknowledged())
    times = (found.gap * 1000, found.resumed_after * 1000)
    return Round(fault.title, *times, acked, len(lost), cut, other_entries_ms)


@dataclass(frozen=True, slots=True)
class Result:
    """All rounds of a run, and the lower bound (`floor`) measured between them."""

    rounds: list[Round]
    floor: list[Measurement]


def run(bin_dir: Path, rounds: int, wanted: set[str]) -> Result:
    """Measure every wanted fault `rounds` times, and the lower bound in each round."""
    found = Result([], [])
    faults = [fault for fault in FAULTS if fault.name in wanted | {NOISE}]
    for nodes in sorted({fault.nodes for fault in faults}, reverse=True):
        with ExitStack() as stack:
            cluster = stack.enter_context(Cluster(bin_dir, nodes))
            stack.enter_context(show_logs_on_failure(cluster))
            stop_damping(cluster)
            trials = Trials(cluster, strict=False)
            floor = stack.enter_context(Floor(bin_dir))
            for number in range(1, rounds + 1):
                found.floor.append(floor.measure(Script.SYNCHRONOUS_KILL))
                floor.restore()
                print_progress(
                    f"{number}/{rounds} lower bound: {found.floor[-1].downtime_ms:.0f} ms"
                )
                for fault in (f for f in faults if f.nodes == nodes):
                    found.rounds.append(measure(trials, fault))
                    print_progress(
                        f"{number}/{rounds} {fault.title}: {found.rounds[-1].outage_ms:.0f} ms"
                    )
    return found


HEADER = (
    *("write downtime", "rounds", "median ms", "95th ms", "worst ms"),
    *("rows acknowledged", "lost", "failed attempts"),
)


def report(result: Result, faults: Sequence[Fault[Any]] = FAULTS) -> str:
    """Return the Markdown table."""
    totals = [handover.downtime_ms for handover in result.floor]
    acked = sum(handover.acknowledged for handover in result.floor)
    lost = sum(handover.lost for handover in result.floor)
    title = "lower bound: plain PostgreSQL, promoted by a script"
    rows = [[title, *Figures(totals).cells(), str(acked), str(lost), "-"]]
    for fault in faults:
        rounds = [r for r in result.rounds if r.fault == fault.title]
        if not rounds:
            continue
        outages = [r.outage_ms for r in rounds]
        sums = [sum(r.acknowledged for r in rounds), sum(r.lost for r in rounds)]
        counts = [str(value) for value in (*sums, sum(r.cut for r in rounds))]
        rows.append([fault.title, *Figures(outages).cells(), *counts])
    return markdown(HEADER, rows)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--faults", default="a,b,c,d,e,f,f2")
    parser.add_argument("--bin-dir", type=Path, default=servers.preferred())
    parser.add_argument("--json", type=Path, help="write all rounds to this file")
    options = parser.parse_args()
    wanted = set(options.faults.split(","))
    known = dict.fromkeys(fault.name for fault in FAULTS)
    if unknown := wanted - known.keys():
        parser.error(f"unknown faults {', '.join(sorted(unknown))}: choose from {', '.join(known)}")
    result = run(options.bin_dir, options.rounds, wanted)
    if options.json:
        options.json.write_text(json.dumps(asdict(result), indent=2) + "\n")
    sys.stdout.write(report(result))


if __name__ == "__main__":
    main()

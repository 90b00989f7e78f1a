"""The rounds: every competitor in turn gets the same writers and the same faults."""

import time
from collections.abc import Callable
from dataclasses import dataclass

from bench.race.competitor import Competitor, Node
from pgregent.drill.downtime import measure_downtime
from pgregent.drill.verdict import LOST, lost_or_repeated
from pgregent.drill.writers import ENTRY
from tests.cluster.processes import wait_for
from tests.cluster.writers import CREATE, TABLE, Writers

OUTAGE_S = 180.0
_BEFORE, _AFTER = 100, 50


@dataclass(frozen=True, slots=True)
class Fault:
    """`inject` hits the primary; `repair` brings its node back once writes have resumed."""

    name: str
    inject: Callable[[Competitor, Node], None]
    repair: Callable[[Competitor, Node], None]


def _switch_over(competitor: Competitor, primary: Node) -> None:
    standby = next(node for node in competitor.nodes if node != primary)
    competitor.switch_over(primary, standby)


FAULTS = (
    Fault("PostgreSQL killed", Competitor.kill_postgres, lambda its, node: its.repair(node)),
    Fault("node killed", Competitor.kill_node, lambda its, node: its.boot(node)),
    Fault("switchover", _switch_over, lambda _its, _node: None),
)


@dataclass(frozen=True, slots=True)
class Round:
    """One fault. `whole_s`: from the end of the downtime until both standbys stream again.

    `refused` attempts had no session; `cut` ones were sent, and their outcome is unknown.
    """

    competitor: str
    synchronous: bool
    fault: str
    outage_s: float
    whole_s: float
    acknowledged: int
    refused: int
    cut: int
    lost: int
    moved: bool
    """Whether another node is the primary now."""


def run_round(competitor: Competitor, fault: Fault) -> Round:
    """Inject one fault while clients write, and wait until the cluster is fully redundant."""
    primary = competitor.wait_ready()
    competitor.run_query(primary, CREATE)
    competitor.run_query(primary, f"TRUNCATE {TABLE}")
    with Writers(competitor.dsn) as writers:
        _wait_writes(writers, time.monotonic(), _BEFORE)
        injected_at = time.monotonic()
        fault.inject(competitor, primary)
        _wait_writes(writers, time.monotonic(), _AFTER)
        downtime = measure_downtime(writers.history, ENTRY, injected_at, time.monotonic())
        fault.repair(competitor, primary)
        new_primary = competitor.wait_healthy()
        healthy_at = time.monotonic()
    keys = [int(key) for (key,) in competitor.run_query(new_primary, f"SELECT key FROM {TABLE}")]
    history = writers.history
    outcomes = [attempt.outcome for attempt in history]
    return Round(
        competitor.title,
        competitor.synchronous,
        fault.name,
        downtime.gap,
        max(0.0, healthy_at - injected_at - downtime.resumed_after),
        outcomes.count("ok"),
        outcomes.count("fail"),
        outcomes.count("unknown"),
        sum(violation.kind == LOST for violation in lost_or_repeated(history, keys)),
        new_primary != primary,
    )


def _wait_writes(writers: Writers, since: float, count: int) -> None:
    wait_for(
        f"{count} commits are acknowledged",
        lambda: writers.acknowledged_since(since) >= count,
        timeout=OUTAGE_S,
    )

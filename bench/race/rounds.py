"""One round: the same clients, workload and fault for every competitor."""

import signal
import time
from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace

import psycopg

from bench.race import clones
from bench.race.competitor import STREAMING, Competitor, Node, conninfo
from bench.wal_position import move_to_middle, position_for_fault
from bench.workloads import BULK_LOAD, DELAYS, EMPTY, IN_USE, Workload, value
from pgregent.operations.drill.downtime import measure_downtime
from pgregent.operations.drill.history import Attempt, acknowledged
from pgregent.operations.drill.verdict import LOST, lost_or_repeated
from pgregent.operations.drill.writers import ENTRY, Client, Pace, Writers
from tests.rigs.cluster.processes import send
from tests.rigs.cluster.writers import CREATE, TABLE
from tests.rigs.waiting import until

PRODUCTION = "production"
WORKLOADS = {
    EMPTY: "empty database",
    IN_USE: "database in use",
    BULK_LOAD: "bulk load",
    **{name: f"round trip of {ms} ms" for name, ms in DELAYS.items()},
    PRODUCTION: "data, TLS and pgBackRest",
}
THAWED_S = 0.5
"""How long a frozen node runs again before it is killed."""
_COMMITS = 15
"""Acknowledged before a fault, and before the repair."""
_PACE = Pace(connect_timeout=5.0)
_ALL_ARCHIVED = (
    "SELECT 1 WHERE NOT EXISTS (SELECT FROM pg_ls_archive_statusdir() WHERE name LIKE '%.ready')"
)
_NO_LOG = "options='-c log_min_messages=panic'"


@dataclass(frozen=True, slots=True)
class Fault:
    """`inject` hits the primary; `repair` brings its node back once writes have resumed."""

    option: str
    name: str
    inject: Callable[[Competitor, Node], None]
    repair: Callable[[Competitor, Node], None]


def _freeze(competitor: Competitor, primary: Node) -> None:
    send(competitor.processes_of(primary), signal.SIGSTOP)


def _switch_over(competitor: Competitor, primary: Node) -> None:
    standby = next(node for node in competitor.nodes if node != primary)
    competitor.switch_over(primary, standby)


def _repair(competitor: Competitor, node: Node) -> None:
    competitor.repair(node)


def _reboot(competitor: Competitor, node: Node) -> None:
    def is_empty() -> bool:
        competitor.kill_node(node)
        return not competitor.processes_of(node)

    competitor.wait_for(f"nothing runs on {node.name}", is_empty)
    competitor.boot(node)


NODE_KILLED = Fault("node", "node killed", Competitor.kill_node, _reboot)
NODE_FROZEN = Fault("frozen", "node frozen", _freeze, _reboot)
FAULTS = (
    Fault("postgres", "PostgreSQL killed", Competitor.kill_postgres, _repair),
    NODE_KILLED,
    NODE_FROZEN,
    Fault("switchover", "switchover", _switch_over, _repair),
)


@dataclass(frozen=True, slots=True)
class Round:
    """One fault. `whole_s`: from the end of the downtime until both standbys stream again."""

    competitor: str
    synchronous: bool
    workload: str
    fault: str
    outage_s: float
    whole_s: float
    acknowledged: int
    lost: int
    moved: bool
    """Whether another node is the primary now."""
    late: int | None = None
    """Commits that the old primary acknowledged after the new one's first; None if unknown."""
    unfenced: bool = False
    """Whether a thawed primary was still acknowledging commits when it was killed."""
    cloned: bool | None = None
    """Whether a node's data directory was replaced; None if unknown."""


def run_round(competitor: Competitor, workload: Workload, fault: Fault, phase: float) -> Round:
    """Inject one fault while clients write, and wait until the cluster is fully redundant."""
    primary = _prepare(competitor, workload)
    with (
        clones.watching(node.data_dir for node in competitor.nodes) as is_cloned,
        Writers(TABLE, _clients(competitor)) as writers,
    ):
        with workload.running(competitor.bin_dir, competitor.dsn):
            _wait_writes(competitor, writers)
            competitor.wait_for_phase(primary, phase)
            with competitor.expecting_loss_of(primary):
                position_for_fault(conninfo(primary), workload)
                injected_at = time.monotonic()
                fault.inject(competitor, primary)
            _wait_writes(competitor, writers)
            by_any_node = [replace(attempt, path=ENTRY) for attempt in writers.history]
            downtime = measure_downtime(by_any_node, ENTRY, injected_at, time.monotonic())
        unfenced = fault is NODE_FROZEN and _acknowledges_when_thawed(competitor, primary, writers)
        fault.repair(competitor, primary)
        new_primary = competitor.wait_healthy()
        healthy_at = time.monotonic()
        cloned = is_cloned()
    keys = [int(key) for (key,) in competitor.run_query(new_primary, f"SELECT key FROM {TABLE}")]
    history = writers.history
    return Round(
        competitor.title,
        competitor.synchronous,
        workload.name,
        fault.name,
        downtime.gap,
        max(0.0, healthy_at - injected_at - downtime.resumed_after),
        len(acknowledged(history)),
        sum(violation.kind == LOST for violation in lost_or_repeated(history, keys)),
        new_primary != primary,
        count_late(history, primary.name),
        unfenced,
        cloned,
    )


def count_late(history: Sequence[Attempt], old_primary: str) -> int:
    """Count the commits that the old primary acknowledged after another node's first."""
    commits = acknowledged(history)
    first = next((i for i, a in enumerate(commits) if a.path != old_primary), len(commits))
    return sum(attempt.path == old_primary for attempt in commits[first:])


def _clients(competitor: Competitor) -> list[Client]:
    """Return a client for each node, whose session stays open while a standby refuses its rows.

    A client that tried the nodes in turn would wait for its timeouts on a frozen one, and its
    logins would take the cores from the failover.
    """
    return [
        Client(number=number, conninfo=f"{conninfo(node)} {_NO_LOG}", path=node.name, pace=_PACE)
        for number, node in enumerate(competitor.nodes)
    ]


def _prepare(competitor: Competitor, workload: Workload) -> Node:
    """Leave nothing of earlier rounds to write out or to replay, and return the primary."""
    primary = competitor.wait_ready()
    competitor.prepare(primary)
    workload.clear(conninfo(primary))
    move_to_middle(conninfo(primary))
    with psycopg.connect(conninfo(primary), autocommit=True) as conn:
        for statement in (CREATE, f"TRUNCATE {TABLE}", "CHECKPOINT"):
            conn.execute(statement.encode())
        end = value(conn, "SELECT pg_current_wal_flush_lsn()")
    replayed = f"SELECT 1 WHERE pg_last_wal_replay_lsn() >= '{end}'"
    standbys = [node for node in competitor.nodes if node != primary]
    competitor.wait_for(
        "both standbys have replayed all WAL",
        lambda: all(competitor.run_query(node, replayed) for node in standbys),
    )
    if workload.name == PRODUCTION:
        competitor.wait_for(
            "the WAL is archived", lambda: competitor.run_query(primary, _ALL_ARCHIVED), every=0.1
        )
    return primary


def _wait_writes(competitor: Competitor, writers: Writers) -> None:
    since = time.monotonic()
    competitor.wait_for(
        f"{_COMMITS} commits are acknowledged",
        lambda: len(acknowledged(writers.since(since))) >= _COMMITS,
        every=0.05,
    )


def _acknowledges_when_thawed(competitor: Competitor, node: Node, writers: Writers) -> bool:
    """Thaw the node, and return whether its server still acknowledges commits after THAWED_S."""
    # A standby that saw the old primary again in the middle of the failover might stay with it.
    others = [each for each in competitor.nodes if each != node]
    competitor.wait_for(
        "the other standby follows the new primary",
        lambda: any(competitor.run_query(each, STREAMING) for each in others),
        every=0.1,
    )
    processes, thawed_at = competitor.processes_of(node), time.monotonic()
    send(processes, signal.SIGCONT)

    def outcomes(since: float) -> set[str]:
        return {attempt.outcome for attempt in writers.since(since) if attempt.path == node.name}

    with suppress(AssertionError):
        until("a refusal", lambda: "fail" in outcomes(thawed_at), timeout=THAWED_S, every=0.02)
    return outcomes(thawed_at + 0.8 * THAWED_S) == {"ok"}

"""pgregent's side of a round: one fault in three members, measured through the gate."""

import shutil
import time
from collections.abc import Generator
from contextlib import ExitStack, contextmanager
from dataclasses import asdict, replace
from pathlib import Path
from typing import Self

from bench.managed import ManagedCluster
from bench.measurement import (
    TIMEOUT_S,
    Measurement,
    Window,
    checkpoint,
    empty_table,
    wait_commits,
)
from bench.tables import print_progress
from bench.targets.cases import FASTEST_SILENCE_TIMEOUT_S, Case, Fault
from bench.workloads import BULK_LOAD, Workload
from pgregent.adapters.faults import frozen, kill_at_once, victims
from pgregent.drill.writers import Pace
from tests.cluster.writers import Writers

_PACE = Pace(query_timeout=TIMEOUT_S)
_BULK_LOAD_LAG = 1 << 30
"""With the default maximum_lag_on_failover, a bulk load can rule out an asynchronous failover."""


class Failovers:
    """A cluster with the tables and parameters of a workload. Use as a context manager."""

    def __init__(self, bin_dir: Path, data: Workload) -> None:
        self._data = data
        self._cluster = ManagedCluster(bin_dir, 3, data.parameters)
        self._synchronous = True
        self._configured: dict[str, object] = {}

    def __enter__(self) -> Self:
        with ExitStack() as stack:
            cluster = stack.enter_context(self._cluster)
            self._data.create_tables(cluster.bin_dir, cluster.direct(cluster.wait_healthy()))
            stack.pop_all()
        return self

    def __exit__(self, kind: object, *_: object) -> None:
        try:
            if kind is not None:
                print_progress(self._cluster.tail())
        finally:
            self._cluster.close()

    def restore(self) -> str:
        """Wait until the last primary is a standby and the cluster is idle; return the primary."""
        cluster = self._cluster
        primary = cluster.wait_redundant(self._synchronous)
        for event in cluster.ever("set_aside"):
            shutil.rmtree(event.body["path"], ignore_errors=True)
        empty_table(cluster.direct(primary))
        standbys = [cluster.superuser(name) for name in cluster.members if name != primary]
        checkpoint(cluster.superuser(primary), standbys)
        return primary

    def measure(self, case: Case, workload: Workload) -> Measurement:
        """Inject the fault once. The old primary is still rejoining afterwards."""
        cluster = self._cluster
        self._configure(case, workload)
        primary, dsn = self.restore(), cluster.with_password()
        if case.needs_lease:
            cluster.wait_short_lease(primary)
        mark = cluster.events.mark()
        with Writers(dsn, pace=_PACE) as writers, workload.running(cluster.bin_dir, dsn) as load:
            wait_commits(writers)
            if case.needs_lease:
                cluster.wait_short_lease(primary)
            with self._inject(case.fault, primary) as fault:
                wait_commits(writers, time.monotonic())
                window = Window.ending_now(fault, load)
        measured = window.evaluate(writers.history, dsn)
        workload.clear(dsn)
        event = cluster.events.wait(lambda e: e.name == "primary", TIMEOUT_S, mark, "primary")
        return replace(measured, phases_ms=event.body.get("parts_ms", {}))

    def _configure(self, case: Case, workload: Workload) -> None:
        wanted: dict[str, object] = {
            "synchronous_mode": "quorum" if case.synchronous else False,
            "maximum_lag_on_failover": _BULK_LOAD_LAG if workload.name == BULK_LOAD else None,
            "primary_silence_timeout": FASTEST_SILENCE_TIMEOUT_S if case.fastest else None,
        }
        if wanted != self._configured:
            self._cluster.configure(**wanted)
            self._synchronous, self._configured = case.synchronous, wanted

    @contextmanager
    def _inject(self, fault: Fault, primary: str) -> Generator[float]:
        """Yield the time of the fault. A node stays away until the block ends."""
        cluster = self._cluster
        processes = asdict(cluster.node(primary))
        match fault:
            case Fault.POSTGRES_KILLED:
                yield kill_at_once(victims("postgres", processes))
            case Fault.NODE_KILLED:
                # `up` would restart the agent at once, which would then report its server as dead.
                with frozen([cluster.up_pid]):
                    yield kill_at_once(victims("node", processes))
            case Fault.NODE_FROZEN:
                with frozen(victims("node", processes)) as moment:
                    yield moment
            case Fault.SWITCHOVER:
                moment = time.monotonic()
                cluster.request(primary, "POST", "/switchover", {"leader": primary})
                yield moment

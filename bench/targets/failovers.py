"""pgregent's side of a round: one fault in three members, measured through the gate."""

import os
import shutil
import time
from collections.abc import Generator
from contextlib import ExitStack, contextmanager
from dataclasses import replace
from pathlib import Path
from typing import Self

from bench.hosts.cluster import HostedCluster
from bench.hosts.network import Network
from bench.managed import ManagedCluster
from bench.measurement import (
    ETCD_LEADERS,
    TIMEOUT_S,
    Measurement,
    Window,
    checkpoint,
    delayed,
    empty_table,
    seconds_until_streaming,
    wait_commits,
)
from bench.tables import print_progress
from bench.targets.cases import FASTEST_SILENCE_TIMEOUT_S, Case, Fault
from bench.timeout import SHORT_TIMEOUT
from bench.wal_position import position_for_fault, position_of_fork
from bench.workloads import BULK_LOAD, Workload
from pgregent.common.adapters.faults import frozen, kill_at_once, victims
from pgregent.common.messages.status import ProcessIds
from pgregent.operations.drill.writers import Pace
from tests.rigs.cluster.writers import Writers

_PACE = Pace(query_timeout=TIMEOUT_S)
_BULK_LOAD_LAG = 1 << 30
"""With the default maximum_lag_on_failover, a bulk load can rule out an asynchronous failover."""


class Failovers:
    """A cluster with the tables and parameters of a workload. Use as a context manager."""

    def __init__(self, bin_dir: Path, data: Workload, network: Network | None = None) -> None:
        self._data, self._network = data, network
        self._cluster = (
            HostedCluster(bin_dir, network.hosts, data.parameters)
            if network
            else ManagedCluster(bin_dir, 3, data.parameters, data.segment_mb)
        )
        self._synchronous = True
        self._configured: dict[str, object] = {}
        self._restored: str | None = None
        """The primary, if nothing has changed since `restore`."""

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

    def logs(self) -> list[Path]:
        """Return the log files of agents, servers and etcd, and the agents' events."""
        return [log for log in self._cluster.logs() if log.is_file()]

    def restore(self) -> str:
        """Wait until the last primary is a standby and the cluster is idle; return the primary."""
        cluster = self._cluster
        if self._restored:
            os.sync()
            return self._restored
        primary = cluster.wait_redundant(self._synchronous)
        for event in cluster.ever("set_aside"):
            shutil.rmtree(event.body["path"], ignore_errors=True)
        empty_table(cluster.direct(primary))
        standbys = [cluster.superuser(name) for name in cluster.members if name != primary]
        checkpoint(cluster.superuser(primary), standbys)
        self._restored = primary
        return primary

    def measure(self, case: Case, workload: Workload, number: int) -> Measurement:
        """Inject the fault for the case's round `number`. A killed primary is still rejoining
        afterwards."""
        cluster = self._cluster
        self._configure(case, workload)
        old, dsn = self.restore(), cluster.with_password()
        self._restored = None
        has_etcd = isinstance(cluster, HostedCluster)
        etcd_leader = cluster.etcd.rotate_leader(number, old).name if has_etcd else ""
        if case.needs_lease:
            cluster.wait_short_lease(old)
        mark = cluster.events.mark()
        with (
            delayed(self._network, workload),
            Writers(dsn, pace=_PACE) as writers,
            workload.running(cluster.bin_dir, dsn) as load,
        ):
            wait_commits(writers, workload)
            if case.needs_lease:
                cluster.wait_short_lease(old)
            position = position_for_fault(cluster.superuser(old), workload)
            with self._inject(case.fault, old) as fault:
                wait_commits(writers, workload, time.monotonic())
                window = Window.ending_now(fault, load)
        event = cluster.events.wait(lambda e: e.name == "primary", TIMEOUT_S, mark, "primary")
        new, streams_again_s = event.body["member"], None
        if case.fault is Fault.SWITCHOVER:
            streams_again_s = seconds_until_streaming(cluster.superuser(new), 2, fault)
        measured = window.evaluate(writers.history, dsn, workload)
        workload.clear(dsn)
        of_old, of_new, of_other = ETCD_LEADERS
        return replace(
            measured,
            phases_ms=event.body.get("parts_ms", {}),
            etcd_leader=etcd_leader and {new: of_new, old: of_old}.get(etcd_leader, of_other),
            streams_again_s=streams_again_s,
            segment_at_fault=position,
            segment_at_fork=position_of_fork(cluster.superuser(new)),
        )

    def _configure(self, case: Case, workload: Workload) -> None:
        wanted: dict[str, object] = {
            "synchronous_mode": "quorum" if case.synchronous else False,
            "maximum_lag_on_failover": _BULK_LOAD_LAG if workload.name == BULK_LOAD else None,
            "primary_silence_timeout": FASTEST_SILENCE_TIMEOUT_S if case.fastest else None,
            **(SHORT_TIMEOUT if case.synchronous else dict.fromkeys(SHORT_TIMEOUT)),
        }
        if wanted != self._configured:
            self._cluster.configure(**wanted)
            self._synchronous, self._configured = case.synchronous, wanted
            self._restored = None

    @contextmanager
    def _inject(self, fault: Fault, primary: str) -> Generator[float]:
        """Yield the time of the fault. A node stays away until the block ends."""
        cluster = self._cluster
        node = cluster.node(primary)
        processes = ProcessIds(agent=node.agent, guard=node.guard, postmaster=node.postmaster)
        match fault:
            case Fault.POSTGRES_KILLED:
                yield kill_at_once(victims("postgres", processes))
            case Fault.NODE_KILLED:
                # An agent that was restarted at once would report its server as dead.
                with cluster.restarting_afterwards(primary):
                    yield kill_at_once(victims("node", processes))
            case Fault.NODE_FROZEN:
                with frozen(victims("node", processes)) as moment:
                    yield moment
            case Fault.SWITCHOVER:
                moment = time.monotonic()
                cluster.request(primary, "POST", "/switchover", {"leader": primary})
                yield moment

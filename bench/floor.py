"""The floor of write downtime: plain PostgreSQL, promoted by a script that causes the fault itself.

The script detects nothing, asks no DCS and syncs no file. Its sessions are open beforehand, and it
tells the clients when and where to connect, so they need neither an entry point nor retries.
"""

import signal
import time
from collections.abc import Mapping
from contextlib import ExitStack
from dataclasses import replace
from enum import StrEnum
from pathlib import Path
from typing import Self

import psycopg

from bench.hosts.network import Network
from bench.measurement import (
    TIMEOUT_S,
    Measurement,
    Window,
    checkpoint,
    delayed,
    empty_table,
    seconds_until_streaming,
    wait_commits,
    wait_replayed,
)
from bench.tables import print_progress
from bench.wal_position import position_for_fault, position_of_fork
from bench.workloads import Application, Workload, create_archive, value
from pgregent.common.adapters.faults import kill_at_once
from pgregent.operations.drill.writers import Pace
from tests.rigs.cluster.plain import PlainCluster, PlainServer, names
from tests.rigs.cluster.processes import send
from tests.rigs.cluster.writers import Writers
from tests.rigs.waiting import until

PARAMETERS = {
    "shared_buffers": "128MB",
    "max_connections": "200",
    "max_wal_senders": "20",
    "max_replication_slots": "20",
    "wal_keep_size": "128MB",
    "wal_log_hints": "on",
}
"""As under `pgregent up`."""
NO_RETRY = Pace(query_timeout=TIMEOUT_S, pause_when_refused=TIMEOUT_S)
_POLL_S = 0.002
_POSITIONS = "SELECT pg_last_wal_receive_lsn() - '0/0', pg_last_wal_replay_lsn() - '0/0'"

Sessions = Mapping[PlainServer, psycopg.Connection]


class Script(StrEnum):
    """How the primary ends, and whether its commits wait for a standby."""

    SYNCHRONOUS_KILL = "synchronous kill"
    ASYNCHRONOUS_KILL = "asynchronous kill"
    SWITCHOVER = "clean shutdown"
    ASYNCHRONOUS_SWITCHOVER = "asynchronous clean shutdown"

    @property
    def synchronous(self) -> bool:
        return self in (Script.SYNCHRONOUS_KILL, Script.SWITCHOVER)

    @property
    def is_planned(self) -> bool:
        return self in (Script.SWITCHOVER, Script.ASYNCHRONOUS_SWITCHOVER)


def _wait_until(conn: psycopg.Connection, query: str) -> None:
    until(query, lambda: value(conn, query), timeout=TIMEOUT_S, every=_POLL_S)


def _follow(standbys: Sessions, primary: PlainServer) -> None:
    for server, conn in standbys.items():
        if server != primary:
            server.follow(primary)
            conn.execute("SELECT pg_reload_conf()")


def promote(standbys: Sessions, script: Script) -> PlainServer:
    """Promote the standby with the most WAL. If no commit may be lost, all WAL has to arrive first,
    and a synchronous commit needs the other standby."""
    if script.synchronous or script.is_planned:
        for conn in standbys.values():
            _wait_until(conn, "SELECT count(*) = 0 FROM pg_stat_wal_receiver")
    best = max(standbys, key=lambda server: standbys[server].execute(_POSITIONS).fetchall())
    standbys[best].execute("SELECT pg_promote(false)")
    if script.synchronous:
        _follow(standbys, best)
    _wait_until(standbys[best], "SELECT NOT pg_is_in_recovery()")
    return best


def shut_down(primary: PlainServer, standbys: Sessions) -> float:
    """Shorten the shutdown checkpoint and the replay beforehand, then request a fast shutdown."""
    began = time.monotonic()
    with primary.connect() as conn:
        conn.execute("CHECKPOINT")
        end = value(conn, "SELECT pg_current_wal_flush_lsn()")
    replayed = f"SELECT pg_last_wal_replay_lsn() >= '{end}'"
    caught_up = lambda: any(value(conn, replayed) for conn in standbys.values())  # noqa: E731
    until("a standby has caught up", caught_up, timeout=TIMEOUT_S, every=_POLL_S)
    send([primary.postmaster()], signal.SIGINT)
    return began


def _kill(primary: PlainServer) -> float:
    postmaster = primary.postmaster()
    return kill_at_once([postmaster, *(primary.processes() - {postmaster})])


class Floor:
    """Three plain servers with a workload's tables and parameters. Use as a context manager."""

    def __init__(self, bin_dir: Path, data: Workload, network: Network | None) -> None:
        self._bin_dir, self._data, self._network = bin_dir, data, network
        hosts = network.hosts if network else ()
        self._cluster = PlainCluster(
            bin_dir, 3, PARAMETERS | data.parameters, hosts, data.segment_mb
        )
        self._primary = self._cluster.servers[0]
        create_archive(self._primary.data_dir)
        self._stopped: list[PlainServer] = []

    def __enter__(self) -> Self:
        with ExitStack() as stack:
            stack.enter_context(self._cluster)
            self._data.create_tables(self._bin_dir, self._primary.conninfo)
            stack.pop_all()
        return self

    def __exit__(self, *_: object) -> None:
        self._cluster.__exit__()

    def logs(self) -> list[Path]:
        """Return the servers' log files."""
        return sorted(self._cluster.root.glob("*.log"))

    @property
    def _standbys(self) -> list[PlainServer]:
        return [server for server in self._cluster.servers if server != self._primary]

    def measure(self, script: Script, workload: Workload) -> Measurement:
        """Replace the primary once. The cluster is idle afterwards; `restore` completes it."""
        self.restore()
        self._prepare(script.synchronous)
        old = self._primary
        with ExitStack() as sessions:
            standbys = {s: sessions.enter_context(s.connect()) for s in self._standbys}
            with ExitStack() as clients:
                clients.enter_context(delayed(self._network, workload))
                before = clients.enter_context(Writers(old.conninfo, pace=NO_RETRY))
                load = clients.enter_context(workload.running(self._bin_dir, old.conninfo))
                wait_commits(before, workload)
                position = position_for_fault(old.conninfo, workload)
                fault = shut_down(old, standbys) if script.is_planned else _kill(old)
                if load.application:
                    load.application.stop()
                self._primary = promote(standbys, script)
                dsn = self._primary.conninfo
                after = clients.enter_context(
                    Writers(dsn, first_number=before.next_number, pace=Pace())
                )
                if load.application:
                    clients.enter_context(Application(self._bin_dir, dsn))
                wait_commits(after, workload)
                window = Window.ending_now(fault, load)
            streams_again_s = None
            if script.is_planned:
                _follow(standbys, self._primary)
                self._restart_as_standby(old)
                streams_again_s = seconds_until_streaming(dsn, len(standbys), fault)
            else:
                self._stopped.append(old)
            measured = window.evaluate(before.history + after.history, dsn, workload)
            workload.clear(dsn)
            self._regroup(standbys)
        return replace(
            measured,
            streams_again_s=streams_again_s,
            segment_at_fault=position,
            segment_at_fork=position_of_fork(dsn),
        )

    def _restart_as_standby(self, server: PlainServer) -> None:
        """After a clean shutdown, the new primary has all of this server's WAL."""
        server.wait_stopped()
        server.make_standby_of(self._primary)
        server.start()

    def _prepare(self, synchronous: bool) -> None:
        """Set synchronous_standby_names everywhere, so that a promotion needs no reload."""
        empty_table(self._primary.conninfo)
        with ExitStack() as stack:
            sessions = {s: stack.enter_context(s.connect()) for s in self._cluster.servers}
            for conn in sessions.values():
                setting = names(self._cluster.servers) if synchronous else ""
                conn.execute(f"ALTER SYSTEM SET synchronous_standby_names = '{setting}'".encode())
                conn.execute("SELECT pg_reload_conf()")
                conn.execute("SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots")
            checkpoint(self._primary.conninfo, [server.conninfo for server in self._standbys])
            # A lagging standby and pg_rewind need the WAL since this checkpoint.
            for conn in sessions.values():
                conn.execute("SELECT pg_create_physical_replication_slot('round', true)")

    def _regroup(self, standbys: Sessions) -> None:
        """Let the other standbys follow the new primary, or stop those that cannot."""
        _follow(standbys, self._primary)
        standbys[self._primary].execute("CHECKPOINT")
        for server in standbys.keys() - {self._primary}:
            try:
                wait_replayed(self._primary.conninfo, server.conninfo)
            except AssertionError:
                send([server.postmaster()], signal.SIGINT)
                self._stopped.append(server)

    def restore(self) -> None:
        """Bring the stopped servers back as standbys."""
        while self._stopped:
            server = self._stopped.pop()
            server.wait_stopped()
            try:
                server.rewind_to(self._primary)
                server.start()
                wait_replayed(self._primary.conninfo, server.conninfo)
            except (AssertionError, RuntimeError) as error:
                print_progress(f"cloning {server.name} of the floor, after: {error}")
                server.kill()
                server.clone_of(self._primary)
                server.start()

"""The steps of a round that pgregent and the floor share, so that both are measured alike."""

import math
import os
import time
from collections.abc import Sequence
from contextlib import AbstractContextManager, nullcontext
from dataclasses import dataclass, field
from datetime import datetime, timedelta
from itertools import pairwise
from pathlib import Path

import psycopg

from bench.hosts.network import Network
from bench.wal_position import move_to_middle
from bench.workloads import Load, Workload, connect, value
from pgregent.operations.drill.downtime import measure_downtime
from pgregent.operations.drill.history import Attempt, acknowledged
from pgregent.operations.drill.verdict import LOST, lost_or_repeated
from pgregent.operations.drill.writers import ENTRY
from tests.rigs.cluster.writers import CREATE, TABLE, Writers
from tests.rigs.waiting import until

TIMEOUT_S = 30.0
_COMMITS = 100
_DELAYED_MS = 2000
"""Fewer commits suffice if their round trips add up to this: half a second of four clients."""
_STALLED_S = 3.0
_PAUSE_MS = 50
"""A time without a commit is a pause if it is this much longer than a round trip."""
_ALL_ARCHIVED = "SELECT count(*) = 0 FROM pg_ls_archive_statusdir() WHERE name LIKE '%.ready'"


@dataclass(frozen=True, slots=True)
class Measurement:
    """One fault. `downtime_ms` is the longest time without an acknowledged commit."""

    downtime_ms: float
    acknowledged: int
    lost: int
    rate: float = 0.0
    """pgbench's transactions per second before the fault."""
    copy_committed: bool = False
    """Whether the bulk load ended before writes stopped."""
    phases_ms: dict[str, int] = field(default_factory=dict[str, int])
    """pgregent's own record of the failover."""
    etcd_leader: str = ""
    """Whose host had it at the fault: one of `ETCD_LEADERS`."""
    streams_again_s: float | None = None
    """From the beginning of a switchover until the old primary streams from the new one."""
    pauses_ms: float | None = None
    """The downtime plus all other pauses since the fault, or since the switchover was requested."""
    segment_at_fault: float | None = None
    segment_at_fork: float | None = None
    """The used fraction of the WAL segment just before the fault, and where the timeline ended."""
    archived: int = 0
    """The WAL files that were archived while `rate` was measured."""
    fault_at: str = ""
    resumed_at: str = ""
    """Times of day, for finding the round in logs."""


ETCD_LEADERS = ("old primary", "new primary", "other standby")


def delayed(network: Network | None, workload: Workload) -> AbstractContextManager[None]:
    """Return the block in which the workload's delay applies. Servers rejoin without it."""
    return network.delayed(workload.round_trip_ms) if network else nullcontext()


def empty_table(dsn: str) -> None:
    """Create or truncate the table of the measuring clients."""
    with connect(dsn) as conn:
        conn.execute(f"{CREATE}; TRUNCATE {TABLE}".encode())


def checkpoint(primary: str, standbys: Sequence[str]) -> None:
    """Start a round in the middle of a WAL segment, from a checkpoint that all standbys have
    replayed, with nothing left to write or to archive."""
    move_to_middle(primary)
    with connect(primary) as conn:
        conn.execute("CHECKPOINT")
        if value(conn, "SHOW archive_mode") != "off":
            until("the WAL is archived", lambda: value(conn, _ALL_ARCHIVED), timeout=TIMEOUT_S)
        timeline = value(conn, "SELECT left(pg_walfile_name(pg_current_wal_lsn()), 8)")
    for standby in standbys:
        wait_replayed(primary, standby)
    for server in (primary, *standbys):
        with connect(server) as conn:
            _remove_superseded(Path(value(conn, "SHOW data_directory"), "pg_wal"), timeline)
    os.sync()


def _remove_superseded(pg_wal: Path, timeline: str) -> None:
    """Remove the segments that this timeline has a copy of. Each failover leaves one. The rounds
    write too little WAL for PostgreSQL to remove it, and every later pg_rewind would copy it."""
    for segment in pg_wal.glob("[0-9A-F]" * 24):
        if segment.name[:8] < timeline and (pg_wal / f"{timeline}{segment.name[8:]}").exists():
            segment.unlink(missing_ok=True)


def wait_replayed(primary: str, standby: str) -> None:
    """Wait until the standby has replayed what the primary has flushed by now. Raises
    AssertionError if its replay makes no progress."""
    with connect(primary) as conn:
        end = value(conn, "SELECT pg_current_wal_flush_lsn() - '0/0'")
    with connect(standby) as conn:
        while (replayed := _replayed(conn)) < end:
            until(
                f"the standby on port {conn.info.port} replays WAL",
                lambda before=replayed: _replayed(conn) > before,
                timeout=_STALLED_S,
                every=0.02,
            )


def _replayed(conn: psycopg.Connection) -> int:
    return int(value(conn, "SELECT pg_last_wal_replay_lsn() - '0/0'"))


def wait_commits(writers: Writers, workload: Workload, since: float = -math.inf) -> None:
    """Wait until enough inserts that began after `since` are acknowledged."""
    count = min(_COMMITS, _DELAYED_MS // max(1, workload.round_trip_ms))
    enough = lambda: writers.acknowledged_since(since) >= count  # noqa: E731
    until(f"{count} commits are acknowledged", enough, timeout=TIMEOUT_S, every=0.05)


def seconds_until_streaming(primary: str, standbys: int, since: float) -> float:
    """Wait until so many standbys stream from the primary, and have caught up."""
    query = (
        f"SELECT count(*) = {standbys} FROM pg_stat_replication"
        " WHERE state = 'streaming' AND application_name <> 'pg_basebackup'"
    )
    with connect(primary) as conn:
        until("all standbys stream", lambda: value(conn, query), timeout=90, every=0.05)
    return round(time.monotonic() - since, 2)


@dataclass(frozen=True, slots=True)
class Window:
    """From the fault until writes have resumed, in time.monotonic() seconds."""

    fault: float
    until: float
    rate: float
    archived: int
    copy_committed: bool

    @staticmethod
    def ending_now(fault: float, load: Load) -> Window:
        return Window(fault, time.monotonic(), load.rate, load.archived, load.copy_has_committed())

    def pauses_ms(self, commits: Sequence[float], round_trip_ms: int) -> float:
        """Return the sum of the pauses between these times. The longest gap always counts."""
        *others, longest = sorted(
            (end - start) * 1000
            for start, end in pairwise(commits)
            if self.fault < end <= self.until
        )
        return round(longest + sum(ms for ms in others if ms > round_trip_ms + _PAUSE_MS), 1)

    def evaluate(self, history: Sequence[Attempt], dsn: str, workload: Workload) -> Measurement:
        """Compare the clients' history with the rows on the new primary."""
        with connect(dsn) as conn:
            keys = [key for (key,) in conn.execute(f"SELECT key FROM {TABLE}".encode())]
        lost = sum(found.kind == LOST for found in lost_or_repeated(history, keys))
        # Later commits compete with the old primary's return, and with the end of the load.
        early = [attempt for attempt in history if attempt.end <= self.until]
        downtime = measure_downtime(early, ENTRY, self.fault, self.until)
        return Measurement(
            round(downtime.gap * 1000, 1),
            len(acknowledged(history)),
            lost,
            round(self.rate),
            self.copy_committed,
            pauses_ms=self.pauses_ms([a.end for a in acknowledged(early)], workload.round_trip_ms),
            archived=self.archived,
            fault_at=_time_of_day(self.fault),
            resumed_at=_time_of_day(self.fault + downtime.resumed_after),
        )


def _time_of_day(moment: float) -> str:
    then = datetime.now() - timedelta(seconds=time.monotonic() - moment)
    return then.time().isoformat("milliseconds")

"""Controls where in its WAL segment a primary is. A change of timeline sends the used part of the
segment to the other standby twice, so this position affects the downtime. Needs a superuser."""

import psycopg

from bench.workloads import BULK_LOAD, Workload, connect, value
from tests.rigs.waiting import until

_SIZE = "pg_size_bytes(current_setting('wal_segment_size'))"
_TOLERANCE = 1 / 32
"""A position that is within this fraction of a segment from the middle is left as it is."""


def _used(conn: psycopg.Connection, lsn: str = "pg_current_wal_insert_lsn()") -> float:
    return float(value(conn, f"SELECT ({lsn} - '0/0') % {_SIZE} / {_SIZE}"))


def move_to_middle(primary: str) -> None:
    """Write WAL up to the middle of a segment. The standbys may not have all of it yet."""
    with connect(primary) as conn:
        if _used(conn) > 0.5 + _TOLERANCE:
            conn.execute("SELECT pg_switch_wal()")
        if (missing := 0.5 - _used(conn)) > _TOLERANCE:
            filler = f"repeat('x', ({missing} * {_SIZE})::int)"
            value(conn, f"SELECT pg_logical_emit_message(true, '', {filler})")


def position_for_fault(primary: str, workload: Workload) -> float:
    """Return the used fraction of the segment, just before a fault. A load has left the middle
    since the round began, so first return there."""
    with connect(primary) as conn:
        if workload.name == BULK_LOAD:
            passes = lambda: 0.4 < _used(conn) < 0.6  # noqa: E731
            until("the bulk load passes the middle of a segment", passes, timeout=60, every=0.01)
        elif workload.has_tables:
            move_to_middle(primary)
            end = value(conn, "SELECT pg_current_wal_flush_lsn()")
            sent = f"SELECT bool_and(flush_lsn >= '{end}') FROM pg_stat_replication"
            until("the standbys have the WAL", lambda: value(conn, sent), timeout=60, every=0.01)
        return round(_used(conn), 3)


def position_of_fork(primary: str) -> float:
    """Return the used fraction of the segment in which this primary's timeline began."""
    with connect(primary) as conn:
        timeline = value(conn, "SELECT left(pg_walfile_name(pg_current_wal_insert_lsn()), 8)")
        history = value(conn, f"SELECT pg_read_file('pg_wal/{timeline}.history')")
        return round(_used(conn, f"'{history.splitlines()[-1].split()[1]}'::pg_lsn"), 3)

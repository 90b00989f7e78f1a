"""Queries for a server's role, WAL positions and replication connections.

They call the functions behind the statistics views. The views join catalogs such as pg_authid, and
would wait for a user's lock on those.
"""

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any, LiteralString

from pgregent.common.utilities.wal_names import parse_lsn
from pgregent.core.errors import Refused
from pgregent.core.types.observation import Walsender
from pgregent.postgres.connections.sql import Connection, fetch, value


@dataclass(frozen=True, slots=True, kw_only=True)
class Walreceiver:
    """A row of pg_stat_wal_receiver. LSNs in bytes; 0 where PostgreSQL shows none."""

    pid: int
    status: str
    sender_host: str
    sender_port: int
    received_timeline: int
    sender_end: int
    """The sender's end of WAL, as last reported."""
    silent_for: float = 0.0
    """Seconds since the sender's last message."""


@dataclass(frozen=True, slots=True, kw_only=True)
class PgStatus:
    """One observation of a server. LSNs are in bytes, or 0 if they do not apply to its role.

    A standby's `timeline` is a lower bound; a vote needs `timelines.wal_timeline_at`. `receive_lsn`
    is 0 until the server has streamed something since its start.
    """

    version: int
    system_identifier: int
    started_at: float
    in_recovery: bool
    timeline: int
    insert_lsn: int
    flush_lsn: int
    receive_lsn: int
    replay_lsn: int
    replay_paused: bool
    synchronous_standby_names: str
    walreceiver: Walreceiver | None
    walsenders: tuple[Walsender, ...]
    replayed_at: float
    wal_segment_size: int
    loaded_at: float = 0.0
    """The Unix time of the last configuration reload."""
    waiting_xid: int = 0
    """The lowest ID of the transactions whose commits wait for a standby; 0: none."""
    runs_subscriptions: bool = False

    @property
    def end_lsn(self) -> int:
        """The LSN up to which this primary or standby can send WAL."""
        return max(self.flush_lsn, self.receive_lsn, self.replay_lsn)

    @property
    def stream(self) -> Walreceiver | None:
        """The walreceiver, if it is streaming."""
        receiver = self.walreceiver
        return receiver if receiver is not None and receiver.status == "streaming" else None


STAND_IN = "pgregent@stand-in"
"""The application_name of the connection in commit_release.py, which is no standby. No member has
this ID. The @ makes `wait_for_walsender_reload` wait for its walsender too."""

_OBSERVE: LiteralString = """
SELECT r.in_recovery,
       current_setting('server_version_num')::int AS version,
       pg_size_bytes(current_setting('wal_segment_size')) AS wal_segment_size,
       (SELECT system_identifier FROM pg_control_system()) AS system_identifier,
       extract(epoch FROM pg_postmaster_start_time())::float8 AS started_at,
       extract(epoch FROM pg_conf_load_time())::float8 AS loaded_at,
       CASE WHEN r.in_recovery THEN NULL
            ELSE ('x' || left(pg_walfile_name(pg_current_wal_insert_lsn()), 8))::bit(32)::int
       END AS insert_timeline,
       CASE WHEN r.in_recovery THEN (SELECT greatest(c.timeline_id, m.min_recovery_end_timeline)
            FROM pg_control_checkpoint() c, pg_control_recovery() m) END AS control_timeline,
       CASE WHEN r.in_recovery THEN NULL ELSE pg_current_wal_insert_lsn() END AS insert_lsn,
       CASE WHEN r.in_recovery THEN NULL ELSE pg_current_wal_flush_lsn() END AS flush_lsn,
       CASE WHEN r.in_recovery THEN pg_last_wal_receive_lsn() END AS receive_lsn,
       CASE WHEN r.in_recovery THEN pg_last_wal_replay_lsn() END AS replay_lsn,
       extract(epoch FROM pg_last_xact_replay_timestamp())::float8 AS replayed_at,
       CASE WHEN r.in_recovery THEN pg_get_wal_replay_pause_state() ELSE 'not paused'
       END AS replay_pause,
       current_setting('synchronous_standby_names') AS synchronous_standby_names,
       (SELECT to_json(w) FROM (
            SELECT pid, status, sender_host, sender_port, received_tli, latest_end_lsn,
                   extract(epoch FROM clock_timestamp() - last_msg_receipt_time) AS silent_for
            FROM pg_stat_get_wal_receiver() WHERE pid IS NOT NULL) w) AS walreceiver,
       (SELECT coalesce(json_agg(s), '[]') FROM (
            SELECT pg_get_userbyid(a.usesysid) AS usename, a.application_name, pid,
                   host(a.client_addr) AS client_addr, w.state, w.flush_lsn, w.replay_lsn
            FROM pg_stat_get_activity(NULL) a JOIN pg_stat_get_wal_senders() w USING (pid)) s)
       AS walsenders,
       CASE WHEN NOT r.in_recovery THEN (SELECT min(backend_xid::text::bigint)
            FROM pg_stat_get_activity(NULL) WHERE wait_event = 'SyncRep') END AS waiting_xid,
       EXISTS (SELECT FROM pg_stat_get_subscription(NULL)) AS runs_subscriptions
FROM (SELECT pg_is_in_recovery() AS in_recovery OFFSET 0) r
"""


async def observe(conn: Connection, *, timeout: float = 1.0) -> PgStatus:
    """Query the status. Raises Unavailable; the connection is unusable after a timeout."""
    try:
        rows = await fetch(conn, _OBSERVE, timeout=timeout)
    except Refused:
        # Recovery can end while the query runs, which makes it fail. The next one sees a primary.
        rows = await fetch(conn, _OBSERVE, timeout=timeout)
    return _status(rows[0])


def _status(row: Mapping[str, Any]) -> PgStatus:
    walreceiver = None if row["walreceiver"] is None else _walreceiver(row["walreceiver"])
    received = 0 if walreceiver is None else walreceiver.received_timeline
    senders = (sender for sender in row["walsenders"] if sender["application_name"] != STAND_IN)
    return PgStatus(
        version=row["version"],
        system_identifier=row["system_identifier"],
        started_at=row["started_at"],
        in_recovery=row["in_recovery"],
        timeline=row["insert_timeline"] or max(received, row["control_timeline"] or 0),
        insert_lsn=lsn_of(row["insert_lsn"]),
        flush_lsn=lsn_of(row["flush_lsn"]),
        receive_lsn=lsn_of(row["receive_lsn"]),
        replay_lsn=lsn_of(row["replay_lsn"]),
        replay_paused=row["replay_pause"] != "not paused",
        synchronous_standby_names=row["synchronous_standby_names"],
        walreceiver=walreceiver,
        walsenders=tuple(_walsender(sender) for sender in senders),
        waiting_xid=row["waiting_xid"] or 0,
        runs_subscriptions=row["runs_subscriptions"],
        replayed_at=row["replayed_at"] or 0.0,
        wal_segment_size=row["wal_segment_size"],
        loaded_at=row["loaded_at"],
    )


def lsn_of(text: str | None) -> int:
    return 0 if text is None else parse_lsn(text)


def _walreceiver(row: Mapping[str, Any]) -> Walreceiver:
    return Walreceiver(
        pid=row["pid"],
        status=row["status"] or "",
        sender_host=row["sender_host"] or "",
        sender_port=row["sender_port"] or 0,
        received_timeline=row["received_tli"] or 0,
        sender_end=lsn_of(row["latest_end_lsn"]),
        silent_for=max(0.0, row["silent_for"] or 0.0),
    )


def _walsender(row: Mapping[str, Any]) -> Walsender:
    return Walsender(
        application_name=row["application_name"] or "",
        streaming=row["state"] == "streaming",
        flush_lsn=lsn_of(row["flush_lsn"]),
        user=row["usename"] or "",
        client_addr=row["client_addr"] or "",
        replay_lsn=lsn_of(row["replay_lsn"]),
        pid=row["pid"],
    )


async def is_walreceiver_gone(conn: Connection) -> bool:
    """True if no walreceiver runs, not even a connecting one. Recovery may still start one with the
    primary_conninfo that it read last: see standby.seal. Raises Unavailable."""
    query = "SELECT pid FROM pg_stat_get_activity(NULL) WHERE backend_type = 'walreceiver'"
    return not await fetch(conn, query)


async def is_waiting_for_wal(conn: Connection) -> bool:
    """True if recovery has read all local WAL and waits for more. In any other wait (a recovery
    conflict, a pause, the disk), local WAL may be left. Raises Unavailable."""
    query = (
        "SELECT pid FROM pg_stat_get_activity(NULL) WHERE backend_type = 'startup'"
        " AND wait_event IN ('RecoveryRetrieveRetryInterval', 'RecoveryWalStream')"
    )
    return bool(await fetch(conn, query))


@dataclass(frozen=True, slots=True, kw_only=True)
class Tablespace:
    """A tablespace that a user has created."""

    oid: int
    name: str
    location: str


async def tablespaces(conn: Connection) -> tuple[Tablespace, ...]:
    """Return the tablespaces located outside the data directory. Raises Unavailable."""
    query = (
        "SELECT oid::int8, spcname AS name, pg_tablespace_location(oid) AS location"
        " FROM pg_tablespace WHERE pg_tablespace_location(oid) LIKE '/%' ORDER BY 2"
    )
    return tuple(Tablespace(**row) for row in await fetch(conn, query, timeout=5.0))


async def has_new_tablespace(conn: Connection) -> bool:
    """True if a tablespace may have been created since the last checkpoint or restartpoint. A
    shutdown checkpoint has no oldest active transaction. Raises Unavailable."""
    query = """
        SELECT count(*) > 0 FROM pg_tablespace t, pg_control_checkpoint() c
        WHERE pg_tablespace_location(t.oid) LIKE '/%' AND age(t.xmin) BETWEEN 0 AND age(
            CASE WHEN c.oldest_active_xid = '0' THEN split_part(c.next_xid, ':', 2)::xid
            ELSE c.oldest_active_xid END)"""
    return await value(conn, query, timeout=5.0)


async def has_file(conn: Connection, path: str) -> bool:
    """True if `path` exists on the server's host. Raises Unavailable."""
    query = t"SELECT (pg_stat_file({path}, true)).size IS NOT NULL"
    return await value(conn, query, timeout=5.0)

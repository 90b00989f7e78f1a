"""Reads the subscriptions of all databases, with the state of their workers."""

import json
from collections.abc import Sequence
from dataclasses import dataclass

from pgregent.postgres.connections import sql
from pgregent.postgres.queries.databases import IS_OPEN
from pgregent.postgres.queries.status import lsn_of

TIMEOUT = 2.0
MAX_LISTED = 5

# No worker can start in a database that allows no connections.
_SUBSCRIPTIONS = t"""
SELECT s.oid::int8, s.subname AS name, d.datname AS database,
       s.subsynccommit AS synchronous_commit, s.subenabled AS is_enabled,
       s.subenabled AND s.subconninfo IS NOT NULL AS can_ask_publisher
FROM pg_subscription s JOIN pg_database d ON d.oid = s.subdbid
WHERE {IS_OPEN:q} OR EXISTS (SELECT FROM pg_stat_get_subscription(s.oid))
ORDER BY s.oid
"""


@dataclass(frozen=True, slots=True, kw_only=True)
class Subscription:
    oid: int
    name: str
    """It is right only if it was read in a database that has the subscription's encoding."""
    database: str
    synchronous_commit: str
    """As the user has spelt it."""
    is_enabled: bool
    can_ask_publisher: bool
    """False if it is disabled, or connects through a foreign server (PostgreSQL 19)."""

    def __str__(self) -> str:
        return f"subscription {quoted(self.name)} in database {quoted(self.database)}"


@dataclass(frozen=True, slots=True, kw_only=True)
class TableCopy:
    """The state of a table synchronization worker."""

    pid: int
    copied_rows: int
    received_lsn: int


@dataclass(frozen=True, slots=True, kw_only=True)
class Workers:
    received_lsn: int
    """The publisher's LSN that the apply worker has reached; 0 if none runs."""
    copies: dict[int, TableCopy]
    """By the table's OID."""


async def read_subscriptions(conn: sql.Connection) -> tuple[Subscription, ...]:
    """Return the subscriptions that run or could be enabled. Raises Refused, Unavailable."""
    rows = await sql.fetch(conn, _SUBSCRIPTIONS, timeout=TIMEOUT)
    return tuple(Subscription(**row) for row in rows)


async def read_workers(conn: sql.Connection, subscription: Subscription) -> Workers:
    """Raises Refused, Unavailable."""
    # Given a subscription's OID, pg_stat_get_subscription returns only one of its workers.
    query = t"""
        SELECT w.pid, w.relid::int8, w.received_lsn, p.param3 AS copied_rows
        FROM pg_stat_get_subscription(NULL) w
        LEFT JOIN pg_stat_get_progress_info('COPY') p USING (pid)
        WHERE w.subid = {subscription.oid}::oid
    """
    rows = await sql.fetch(conn, query, timeout=TIMEOUT)
    applied = (lsn_of(row["received_lsn"]) for row in rows if row["relid"] is None)
    copies = {
        row["relid"]: TableCopy(
            pid=row["pid"],
            copied_rows=row["copied_rows"] or 0,
            received_lsn=lsn_of(row["received_lsn"]),
        )
        for row in rows
        if row["relid"] is not None
    }
    return Workers(received_lsn=max(applied, default=0), copies=copies)


def quoted(name: str) -> str:
    return json.dumps(name, ensure_ascii=False)


def listed(names: Sequence[str]) -> str:
    """Join the first names. Heartbeats carry the text, so its length is limited."""
    more = f" and {len(names) - MAX_LISTED} more" if len(names) > MAX_LISTED else ""
    return ", ".join(names[:MAX_LISTED]) + more

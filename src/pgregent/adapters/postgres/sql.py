"""Queries and commands for a running PostgreSQL. After its timeout, a call abandons its query.

The query is not cancelled: psycopg's cancellation waits for a server that may be frozen, and
cancelling a commit that waits for its standbys would make it visible without them. Instead, the
client side of the socket is shut down, and the connection cannot be used any more.
"""

import asyncio
import contextlib
import json
import math
import os
import socket
from collections.abc import Coroutine, Mapping, Sequence
from dataclasses import dataclass, field, replace
from itertools import product
from typing import Any, LiteralString, TypeVar, cast

import psycopg
from psycopg import errors, sql
from psycopg.rows import DictRow, dict_row

from pgregent.adapters import names
from pgregent.adapters.postgres.wal import parse_lsn, segment_name
from pgregent.core.errors import Bug, Refused, Unavailable

APPLICATION_NAME = "pgregent"
BARRIER_NAME = "pgregent barrier"
PREFIX = "pgregent"

MAINTENANCE_DATABASE, SPARE_DATABASE = "postgres", "template1"
"""The database for sessions that need no particular one, and its substitute if that one lets nobody
in."""

_OPTIONS: Mapping[str, str] = {
    # The agent is a superuser: with another search_path it could call a function that a user made.
    "search_path": "pg_catalog",
    "client_min_messages": "warning",
    "default_transaction_isolation": "read committed",
    "default_transaction_read_only": "off",
    "default_transaction_deferrable": "off",
    "synchronous_commit": "on",
    "statement_timeout": "0",
    "lock_timeout": "0",
    "idle_session_timeout": "0",
    "idle_in_transaction_session_timeout": "0",
    "extra_float_digits": "1",
}
"""Settings of each session of pgregent, whatever the server, the database or the role has as
defaults."""
_SUPERUSERS: Mapping[str, str] = {
    # Users' triggers do not run in these sessions, nor does a login trigger that lets nobody in.
    "session_replication_role": "replica",
    # An agent's queries, several each second, would fill the server's log.
    "log_statement": "none",
    "log_duration": "off",
    "log_min_duration_statement": "-1",
    "log_min_duration_sample": "-1",
    "log_transaction_sample_rate": "0",
    "log_min_error_statement": "panic",
    "log_disconnections": "off",
    "auto_explain.log_min_duration": "-1",
    "pgaudit.log": "none",
}
"""Settings of each session that only a superuser may set."""
_SPACE = "\\ "
"""How a blank is written within a value of libpq's `options`."""
_PROMOTE_POLL_S = 0.005
_HANG_UP_S = 0.5
# psycopg counts them as operational, but trying again will not help.
_REFUSALS = (
    errors.ConfigurationLimitExceeded,
    errors.InsufficientPrivilege,
    errors.ObjectInUse,
    errors.ObjectNotInPrerequisiteState,
)

T = TypeVar("T")
Connection = psycopg.AsyncConnection[DictRow]


@dataclass(frozen=True, slots=True)
class Server:
    """Where a server listens; `host` is a name, an address or the folder of a Unix socket."""

    host: str
    port: int | str

    def __str__(self) -> str:
        return f"{self.host}:{self.port}"

    @property
    def options(self) -> Mapping[str, str]:
        """What libpq needs to know to find the primary among several hosts."""
        return {"target_session_attrs": "read-write"} if "," in self.host else {}


@dataclass(frozen=True, slots=True)
class Credentials:
    """A role, its password, which repr() leaves out, and further options of libpq (no secrets)."""

    user: str
    password: str = field(repr=False)
    options: Mapping[str, str] = field(default_factory=dict[str, str])
    earlier: str = field(default="", repr=False)
    """The password before `password`. While a password is being changed, the role in the database
    may have either: the agent's file and ALTER ROLE do not change at the same moment."""

    @property
    def proves_itself(self) -> bool:
        """Whether the role can log in where a password or a certificate is asked for."""
        return bool(self.password) or "sslcert" in self.options

    def renewed(self, new: "Credentials") -> "Credentials":
        """`new`, with this password as the earlier one; unchanged if `new` is another role, which a
        running agent cannot take."""
        if new.user != self.user:
            return self
        earlier = self.earlier if new.password == self.password else self.password
        return replace(new, earlier=earlier)

    def swapped(self) -> "Credentials":
        """The same with the two passwords exchanged."""
        return replace(self, password=self.earlier, earlier=self.password)


@dataclass(frozen=True, slots=True)
class Walreceiver:
    """A row of pg_stat_wal_receiver. LSNs in bytes; 0 where PostgreSQL shows none."""

    pid: int
    status: str
    sender_host: str
    sender_port: int
    received_timeline: int
    flushed_lsn: int
    sender_end: int
    """Where the sender's log ended when it last said so."""
    slot: str


@dataclass(frozen=True, slots=True)
class Walsender:
    """A row of pg_stat_replication. LSNs in bytes; 0 where PostgreSQL shows none."""

    pid: int
    user: str
    application_name: str
    client_addr: str
    state: str
    sync_state: str
    write_lsn: int
    flush_lsn: int
    replay_lsn: int


@dataclass(frozen=True, slots=True)
class PgStatus:
    """One look at a server. LSNs in bytes; 0 where they do not apply to a primary or a standby.

    `timeline` of a standby is a lower bound (a vote needs `wal.wal_timeline_at`). `receive_lsn` is
    0 until the server has streamed something since its start.
    """

    version: int
    system_identifier: int
    started_at: float
    in_recovery: bool
    timeline: int
    insert_lsn: int
    write_lsn: int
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
    """See the function of this name."""


@dataclass(frozen=True, slots=True)
class Promoted:
    """The server is a primary on `timeline`."""

    timeline: int


@dataclass(frozen=True, slots=True)
class PromotionPending:
    """The server is still a standby. The promotion can complete at any later time, and nothing can
    cancel it."""


@dataclass(frozen=True, slots=True)
class BarrierDone:
    """Committed and acknowledged: the synchronous standbys flushed all WAL up to `lsn`."""

    lsn: int


@dataclass(frozen=True, slots=True)
class BarrierOtherRule:
    """Nothing was written: a new session still works under other synchronous_standby_names."""

    names: str


@dataclass(frozen=True, slots=True)
class BarrierWaiting:
    """Not acknowledged in time. The message stays in the WAL, and standbys may still confirm it."""


BarrierResult = BarrierDone | BarrierOtherRule | BarrierWaiting


async def connect(
    server: Server,
    credentials: Credentials,
    *,
    timeout: float,
    dbname: str = "",
    application_name: str = APPLICATION_NAME,
    settings: Mapping[str, str] | None = None,
    superuser: bool = False,
) -> Connection:
    """Open a fresh connection within `timeout` seconds. `superuser`: the role is known to be one,
    and its statements are kept out of the server's log. Raises Unavailable("postgres")."""
    options = {**_OPTIONS, **(_SUPERUSERS if superuser else {}), **(settings or {})}
    parameters: dict[str, Any] = {
        "gssencmode": "disable",
        **credentials.options,
        **server.options,
        "host": server.host,
        "port": server.port,
        "user": credentials.user,
        "application_name": application_name,
        # Only a backstop for an attempt that was abandoned.
        "connect_timeout": math.ceil(timeout) + 2,
        "client_encoding": "utf8",
        "options": " ".join(f"-c {n}={v.replace(' ', _SPACE)}" for n, v in options.items()),
    }
    databases = (dbname,) if dbname else (MAINTENANCE_DATABASE, SPARE_DATABASE)
    try:
        return await _bounded(_log_in(credentials, databases, parameters), timeout, None)
    except psycopg.Error as error:
        raise Unavailable("postgres", f"cannot connect to {server}: {_text(error)}") from None
    except TimeoutError:
        reason = f"cannot connect to {server}: no answer within {timeout:g} s"
        raise Unavailable("postgres", reason) from None


async def _log_in(
    credentials: Credentials, databases: Sequence[str], parameters: Mapping[str, Any]
) -> Connection:
    """Log in to the first of the databases that lets the role in, with whichever of its passwords
    the server accepts."""
    parameters = {**parameters, **await _addresses(parameters)}
    passwords = dict.fromkeys((credentials.password, credentials.earlier or credentials.password))
    refusals: list[psycopg.OperationalError] = []
    for database, password in product(databases, passwords):
        try:
            conn = await psycopg.AsyncConnection[DictRow].connect(
                dbname=database,
                password=password,
                autocommit=True,
                prepare_threshold=None,
                row_factory=cast(Any, dict_row),
                **parameters,
            )
        except psycopg.OperationalError as error:
            refusals.append(error)
        else:
            await _without_transaction_timeout(conn)
            return conn
    raise refusals[0]


async def _addresses(parameters: Mapping[str, Any]) -> dict[str, str]:
    """The parameters that spare psycopg a look-up of the host. Raises OperationalError."""
    host = str(parameters["host"])
    if not host or host.startswith(("/", "@")) or "," in host or "hostaddr" in parameters:
        return {}
    try:
        found = await names.addresses(host)
    except OSError as error:
        raise psycopg.OperationalError(f"failed to resolve host {host!r}: {error}") from None
    return {"host": ",".join([host] * len(found)), "hostaddr": ",".join(found)}


async def _without_transaction_timeout(conn: Connection) -> None:
    """Switch transaction_timeout off. It cannot be among the session's options: servers before
    PostgreSQL 17 do not know it and would refuse the session."""
    if conn.info.server_version >= 170000:
        try:
            await conn.execute("SET transaction_timeout = 0")
        except BaseException:
            await close(conn)
            raise


async def close(conn: Connection) -> None:
    """Close without waiting for the server."""
    with contextlib.suppress(psycopg.Error):
        await conn.close()


def hang_up(conn: Connection) -> None:
    """End the connection, whatever it is waiting for: the task that uses it gets an error.

    That task has to close the connection. If this closed the socket, the event loop would keep a
    descriptor that soon is another file's.
    """
    with contextlib.suppress(OSError, psycopg.Error), _socket_of(conn) as sock:
        sock.shutdown(socket.SHUT_RDWR)


async def _bounded(work: Coroutine[Any, Any, T], timeout: float, conn: Connection | None) -> T:
    """The result of `work`, or TimeoutError at once after `timeout` seconds."""
    task = asyncio.ensure_future(work)
    finished = False
    try:
        finished = bool((await asyncio.wait({task}, timeout=timeout))[0])
    finally:
        if not finished:
            task.add_done_callback(_discard)
            await _abandon(task, conn)
    if not finished:
        raise TimeoutError
    return task.result()


async def _abandon(task: "asyncio.Task[Any]", conn: Connection | None) -> None:
    if conn is None:
        task.cancel()
        return
    hang_up(conn)
    await asyncio.wait({task}, timeout=_HANG_UP_S)


def _discard(task: "asyncio.Task[Any]") -> None:
    # A connection that came too late is closed; errors of abandoned work concern nobody.
    if task.cancelled() or task.exception() is not None:
        return
    result = task.result()
    if isinstance(result, psycopg.AsyncConnection):
        cast(Connection, result).pgconn.finish()


def _socket_of(conn: Connection) -> socket.socket:
    return socket.socket(fileno=os.dup(conn.fileno()))


def _text(error: psycopg.Error) -> str:
    lines = str(error.diag.message_primary or error).strip().splitlines()
    return lines[0] if lines else type(error).__name__


async def fetch(
    conn: Connection,
    query: LiteralString | sql.Composed,
    arguments: Sequence[Any] = (),
    *,
    timeout: float,
) -> list[DictRow]:
    async def work() -> list[DictRow]:
        cursor = await conn.execute(query, arguments or None)
        return await cursor.fetchall() if cursor.description else []

    try:
        return await _bounded(work(), timeout, conn)
    except TimeoutError:
        raise Unavailable("postgres", f"no answer within {timeout:g} s") from None
    except _REFUSALS as error:
        raise Refused(f"PostgreSQL refused: {_text(error)}") from error
    except psycopg.OperationalError as error:
        raise Unavailable("postgres", _text(error)) from None
    except errors.InterfaceError as error:
        raise Unavailable("postgres", _text(error)) from None
    except (errors.InternalError_, errors.SyntaxErrorOrAccessRuleViolation) as error:
        raise Bug(f"PostgreSQL rejects a query of pgregent's: {_text(error)}") from error
    except psycopg.Error as error:
        raise Refused(f"PostgreSQL refused: {_text(error)}") from error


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
       CASE WHEN r.in_recovery THEN NULL ELSE pg_current_wal_lsn() END AS write_lsn,
       CASE WHEN r.in_recovery THEN NULL ELSE pg_current_wal_flush_lsn() END AS flush_lsn,
       CASE WHEN r.in_recovery THEN pg_last_wal_receive_lsn() END AS receive_lsn,
       CASE WHEN r.in_recovery THEN pg_last_wal_replay_lsn() END AS replay_lsn,
       extract(epoch FROM pg_last_xact_replay_timestamp())::float8 AS replayed_at,
       CASE WHEN r.in_recovery THEN pg_get_wal_replay_pause_state() ELSE 'not paused'
       END AS replay_pause,
       current_setting('synchronous_standby_names') AS synchronous_standby_names,
       (SELECT to_json(w) FROM (
            SELECT pid, status, sender_host, sender_port, received_tli, flushed_lsn,
                   latest_end_lsn, slot_name
            FROM pg_stat_wal_receiver WHERE pid IS NOT NULL) w) AS walreceiver,
       (SELECT coalesce(json_agg(s), '[]') FROM (
            SELECT pid, usename, application_name, host(client_addr) AS client_addr, state,
                   sync_state, write_lsn, flush_lsn, replay_lsn
            FROM pg_stat_replication) s) AS walsenders
FROM (SELECT pg_is_in_recovery() AS in_recovery OFFSET 0) r
"""


async def observe(conn: Connection, *, timeout: float = 1.0) -> PgStatus:
    """Look at the server, in one round trip. Raises Unavailable("postgres"); the connection is
    unusable after a timeout."""
    try:
        rows = await fetch(conn, _OBSERVE, timeout=timeout)
    except Refused:
        # Recovery can end while the query runs, which makes it fail. The next one sees a primary.
        rows = await fetch(conn, _OBSERVE, timeout=timeout)
    return _status(rows[0])


def _status(row: Mapping[str, Any]) -> PgStatus:
    walreceiver = None if row["walreceiver"] is None else _walreceiver(_json(row["walreceiver"]))
    received = 0 if walreceiver is None else walreceiver.received_timeline
    return PgStatus(
        version=row["version"],
        system_identifier=row["system_identifier"],
        started_at=row["started_at"],
        in_recovery=row["in_recovery"],
        timeline=row["insert_timeline"] or max(received, row["control_timeline"] or 0),
        insert_lsn=lsn_of(row["insert_lsn"]),
        write_lsn=lsn_of(row["write_lsn"]),
        flush_lsn=lsn_of(row["flush_lsn"]),
        receive_lsn=lsn_of(row["receive_lsn"]),
        replay_lsn=lsn_of(row["replay_lsn"]),
        replay_paused=row["replay_pause"] != "not paused",
        synchronous_standby_names=row["synchronous_standby_names"],
        walreceiver=walreceiver,
        walsenders=tuple(_walsender(sender) for sender in _json(row["walsenders"])),
        replayed_at=row["replayed_at"] or 0.0,
        wal_segment_size=row["wal_segment_size"],
        loaded_at=row["loaded_at"],
    )


def _json(value: Any) -> Any:
    return json.loads(value) if isinstance(value, str) else value


def lsn_of(text: str | None) -> int:
    return 0 if text is None else parse_lsn(text)


def _walreceiver(row: Mapping[str, Any]) -> Walreceiver:
    return Walreceiver(
        pid=row["pid"],
        status=row["status"] or "",
        sender_host=row["sender_host"] or "",
        sender_port=row["sender_port"] or 0,
        received_timeline=row["received_tli"] or 0,
        flushed_lsn=lsn_of(row["flushed_lsn"]),
        sender_end=lsn_of(row["latest_end_lsn"]),
        slot=row["slot_name"] or "",
    )


def _walsender(row: Mapping[str, Any]) -> Walsender:
    return Walsender(
        pid=row["pid"],
        user=row["usename"] or "",
        application_name=row["application_name"] or "",
        client_addr=row["client_addr"] or "",
        state=row["state"] or "",
        sync_state=row["sync_state"] or "",
        write_lsn=lsn_of(row["write_lsn"]),
        flush_lsn=lsn_of(row["flush_lsn"]),
        replay_lsn=lsn_of(row["replay_lsn"]),
    )


async def walreceiver_gone(conn: Connection, *, timeout: float = 1.0) -> bool:
    """Whether no walreceiver runs, not even one that is still connecting. Raises Unavailable.

    Recovery may still start one with the primary_conninfo that it read last: see `sealing`.
    """
    rows = await fetch(
        conn,
        "SELECT NOT EXISTS (SELECT FROM pg_stat_activity WHERE backend_type = 'walreceiver') AS g",
        timeout=timeout,
    )
    return bool(rows[0]["g"])


async def reload(conn: Connection, *, timeout: float = 1.0) -> None:
    """Ask the postmaster to read its configuration again; returns before anybody has done so."""
    await fetch(conn, "SELECT pg_reload_conf()", timeout=timeout)


async def loaded_at(conn: Connection, *, timeout: float = 1.0) -> float:
    """When the postmaster last read its configuration, pg_hba.conf with it (seconds since 1970);
    as of the start of a connection."""
    query: LiteralString = "SELECT extract(epoch FROM pg_conf_load_time())::float8 AS at"
    return float((await fetch(conn, query, timeout=timeout))[0]["at"])


async def pending_restart(conn: Connection, *, timeout: float = 2.0) -> dict[str, tuple[str, str]]:
    """The parameters that wait for a restart, each with its value in force and its value in the
    configuration files ("" if they no longer name it). Left out are parameters that were given and
    taken back without a restart: PostgreSQL goes on marking them, though their default is in
    force."""
    query: LiteralString = (
        "SELECT s.name, current_setting(s.name) AS old, coalesce((SELECT f.setting FROM "
        "pg_file_settings f WHERE lower(f.name) = lower(s.name) ORDER BY f.seqno DESC LIMIT 1), "
        "'') AS new FROM pg_settings s WHERE s.pending_restart AND (s.source <> 'default' "
        "OR EXISTS (SELECT FROM pg_file_settings f WHERE lower(f.name) = lower(s.name))) "
        "ORDER BY s.name"
    )
    rows = await fetch(conn, query, timeout=timeout)
    return {str(row["name"]): (str(row["old"]), str(row["new"])) for row in rows}


async def has_less(conn: Connection, needed: Mapping[str, int], *, timeout: float = 1.0) -> bool:
    """Whether one of these parameters is lower on the server than `needed` says."""
    query: LiteralString = (
        "SELECT coalesce(bool_or(current_setting(n.key)::int < n.value::int), false) AS less "
        "FROM json_each_text(%s::json) n"
    )
    return bool((await fetch(conn, query, (json.dumps(needed),), timeout=timeout))[0]["less"])


async def walsenders_have_reloaded(
    conn: Connection, *, patience: float = 0.5, timeout: float = 5.0
) -> None:
    """Return once every member's walsender has read the configuration that `conn` began with.

    A walsender that sends WAL written since then has read it, or does so before it handles another
    reply of its standby. One that sends none within `patience` seconds is ended, and its standby
    connects again: that walsender could still release commits by older synchronous_standby_names,
    which ask for fewer standbys. Raises Unavailable("postgres") if one is still there after
    `timeout` seconds.
    """
    loop = asyncio.get_running_loop()
    deadline, until = loop.time() + timeout, loop.time() + patience
    stale = {r["pid"]: r["sent"] for r in await fetch(conn, _STREAMING, timeout=1.0)}
    await fetch(conn, "SET synchronous_commit = local", timeout=1.0)
    await fetch(conn, _EMIT, (PREFIX,), timeout=timeout)
    while stale:
        sent = {r["pid"]: r["sent"] for r in await fetch(conn, _STREAMING, timeout=1.0)}
        stale = {pid: at for pid, at in stale.items() if sent.get(pid) == at}
        if stale and loop.time() >= deadline:
            raise Unavailable("postgres", f"walsenders {sorted(stale)} have not seen the reload")
        if stale and loop.time() >= until:
            # Repeatedly: a walsender that cannot send does not end by the first SIGTERM.
            await fetch(conn, _TERMINATE, (list(stale),), timeout=1.0)
            until = loop.time() + patience
        await asyncio.sleep(_PROMOTE_POLL_S)


# A walsender in another state releases no commits, nor does one of a member whose application_name
# is not name@id.
_STREAMING: LiteralString = """
SELECT pid, sent_lsn::text AS sent FROM pg_stat_replication
WHERE state IN ('streaming', 'stopping') AND application_name LIKE '%@%'
"""
_EMIT: LiteralString = "SELECT pg_logical_emit_message(true, %s, 'reload')"
_TERMINATE: LiteralString = "SELECT pg_terminate_backend(pid) FROM unnest(%s::int[]) pid"


async def terminate_sessions_blocking_replay(conn: Connection, *, timeout: float = 1.0) -> int:
    """On a standby, end the client sessions that are not idle; returns how many. May be repeated.

    Raises Refused on a primary (its waiting commits would become visible), Unavailable.
    """
    rows = await fetch(
        conn,
        """
        SELECT pg_is_in_recovery() AS standby, count(*) FILTER (
                   WHERE pg_is_in_recovery() AND pg_terminate_backend(pid)) AS ended
        FROM pg_stat_activity
        WHERE backend_type = 'client backend' AND pid <> pg_backend_pid()
          AND state IS DISTINCT FROM 'idle'
          AND NOT (usename = current_user AND application_name = %s)
        """,
        (APPLICATION_NAME,),
        timeout=timeout,
    )
    if not rows[0]["standby"]:
        raise Refused("this server is a primary: its sessions are not ended")
    return int(rows[0]["ended"])


async def promote(conn: Connection, *, timeout: float) -> Promoted | PromotionPending:
    """Request promotion and wait for up to `timeout` seconds.

    Raises Refused (a primary already, nothing requested), Unavailable: it may have been requested.
    """
    loop = asyncio.get_running_loop()
    deadline = loop.time() + timeout
    await fetch(conn, "SELECT pg_promote(wait => false)", timeout=timeout)
    while (left := deadline - loop.time()) > 0:
        rows = await fetch(conn, _TIMELINE, timeout=left)
        if rows[0]["timeline"] is not None:
            return Promoted(int(rows[0]["timeline"]))
        await asyncio.sleep(_PROMOTE_POLL_S)
    return PromotionPending()


_TIMELINE: LiteralString = """
SELECT CASE WHEN NOT pg_is_in_recovery()
            THEN ('x' || left(pg_walfile_name(pg_current_wal_insert_lsn()), 8))::bit(32)::int
       END AS timeline
"""


async def checkpoint(conn: Connection, *, timeout: float) -> None:
    """CHECKPOINT; returns when it is done. Raises Unavailable after `timeout` seconds."""
    await fetch(conn, "CHECKPOINT", timeout=timeout)


async def barrier(
    server: Server, credentials: Credentials, *, names: str, timeout: float
) -> BarrierResult:
    """Commit a message under `synchronous_standby_names` = `names`, and wait for the standbys.

    This uses a new connection, whose session has the configuration that the postmaster read last.
    It first ends the sessions of earlier calls that still wait. Raises Unavailable("postgres") when
    the outcome is unknown: connection lost, or the wait for the standbys was cut short (a WARNING).
    """
    loop = asyncio.get_running_loop()
    deadline = loop.time() + timeout
    conn = await connect(
        server,
        credentials,
        timeout=timeout,
        application_name=BARRIER_NAME,
        superuser=True,
    )
    warnings: list[str] = []

    def notice(diagnostic: errors.Diagnostic) -> None:
        if diagnostic.severity_nonlocalized == "WARNING":
            warnings.append(diagnostic.message_primary or "")

    conn.add_notice_handler(notice)
    try:
        return await _barrier(conn, names, warnings, deadline - loop.time())
    finally:
        await close(conn)


async def _barrier(
    conn: Connection, names: str, warnings: list[str], timeout: float
) -> BarrierResult:
    async def work() -> DictRow:
        await conn.execute(_END_EARLIER_BARRIERS, (BARRIER_NAME,))
        warnings.clear()
        cursor = await conn.execute(_BARRIER, (names, PREFIX))
        return (await cursor.fetchall())[0]

    try:
        row = await _bounded(work(), timeout, conn)
    except TimeoutError:
        return BarrierWaiting()
    except psycopg.Error as error:
        raise Unavailable("postgres", f"barrier: {_text(error)}") from None
    if warnings:
        raise Unavailable("postgres", f"barrier not acknowledged: {warnings[0]}")
    if row["lsn"] is None:
        return BarrierOtherRule(row["names"])
    return BarrierDone(parse_lsn(row["lsn"]))


# Barriers that still wait for standbys would pile up until all connections are in use. Their
# sessions have committed nothing but pgregent's message, so they may be ended.
_END_EARLIER_BARRIERS: LiteralString = """
SELECT pg_terminate_backend(pid) FROM pg_stat_activity
WHERE application_name = %s AND usename = current_user AND pid <> pg_backend_pid()
"""
_BARRIER: LiteralString = """
SELECT CASE WHEN current_setting('synchronous_standby_names') = %s
            THEN pg_logical_emit_message(true, %s, 'barrier') END AS lsn,
       current_setting('synchronous_standby_names') AS names
"""


async def ensure_role(
    conn: Connection,
    credentials: Credentials,
    *,
    replication: bool = False,
    timeout: float = 5.0,
) -> None:
    """Create the role; or give an existing one this password and the attributes that it lacks. Its
    other attributes stay, since the role of an adopted cluster may need them, and so does its
    password if `credentials` has none.

    The server sees a SCRAM verifier only. Waits for synchronous standbys like any commit.
    Raises Refused, Unavailable.
    """
    verifier = conn.pgconn.encrypt_password(
        credentials.password.encode(), credentials.user.encode(), b"scram-sha-256"
    ).decode()
    found = await fetch(
        conn,
        "SELECT 1 AS found FROM pg_roles WHERE rolname = %s",
        (credentials.user,),
        timeout=timeout,
    )
    statement = sql.SQL("{verb} ROLE {name} LOGIN {repl} {password}").format(
        verb=sql.SQL("ALTER" if found else "CREATE"),
        name=sql.Identifier(credentials.user),
        repl=sql.SQL("REPLICATION" if replication else ""),
        password=sql.SQL("PASSWORD {}").format(verifier) if credentials.password else sql.SQL(""),
    )
    # Not even the verifier may get into the server's log.
    await fetch(conn, _QUIET, timeout=timeout)
    try:
        await fetch(conn, statement, timeout=timeout)
    finally:
        if not conn.broken:
            await fetch(conn, _AS_BEFORE, timeout=timeout)


_QUIET: LiteralString = """
SELECT set_config('log_statement', 'none', false),
       set_config('log_min_duration_statement', '-1', false),
       set_config('log_min_error_statement', 'panic', false)
"""
_AS_BEFORE: LiteralString = (
    "RESET log_statement; RESET log_min_duration_statement; RESET log_min_error_statement"
)


async def grant_rewind(conn: Connection, user: str, *, timeout: float = 5.0) -> None:
    """Let the role run pg_rewind against this server, through the database of `conn`. If the
    superuser, whose connection this is, has no password, other members' agents log in as this role:
    it may then also make checkpoints and look at the WAL. Waits for synchronous standbys like any
    commit. Raises Refused, Unavailable."""
    for function in _REWIND_READS:
        statement = sql.SQL("GRANT EXECUTE ON FUNCTION pg_catalog.{} TO {}").format(
            sql.SQL(function), sql.Identifier(user)
        )
        await fetch(conn, statement, timeout=timeout)
    for row in await fetch(conn, _VISITORS_GROUPS, timeout=timeout):
        statement = sql.SQL("GRANT {} TO {}").format(
            sql.Identifier(row["rolname"]), sql.Identifier(user)
        )
        await fetch(conn, statement, timeout=timeout)


_VISITORS_GROUPS: LiteralString = """
SELECT rolname::text FROM pg_roles WHERE rolname IN ('pg_monitor', 'pg_checkpoint')
AND (SELECT rolpassword IS NULL FROM pg_authid WHERE rolname = current_user)
"""
_REWIND_READS: tuple[LiteralString, ...] = (
    "pg_ls_dir(text, boolean, boolean)",
    "pg_stat_file(text, boolean)",
    "pg_read_binary_file(text)",
    "pg_read_binary_file(text, bigint, bigint, boolean)",
)


async def ensure_database(
    conn: Connection, name: str, owner: str, *, timeout: float = 60.0
) -> None:
    """Create the database `name` of role `owner`; one that exists stays as it is.

    Raises Refused, Unavailable.
    """
    found = await fetch(
        conn, "SELECT 1 AS one FROM pg_database WHERE datname = %s", (name,), timeout=timeout
    )
    if not found:
        statement = sql.SQL("CREATE DATABASE {} OWNER {}").format(
            sql.Identifier(name), sql.Identifier(owner)
        )
        await fetch(conn, statement, timeout=timeout)


async def startup_waits_for_wal(conn: Connection, *, timeout: float = 1.0) -> bool:
    """On a standby: whether recovery has read all local WAL and waits for more. Raises Unavailable.

    In any other wait (a conflict with a reader, a pause, the disk) it may have local WAL left to
    read.
    """
    rows = await fetch(
        conn,
        "SELECT EXISTS (SELECT FROM pg_stat_activity WHERE backend_type = 'startup' AND wait_event"
        " IN ('RecoveryRetrieveRetryInterval', 'RecoveryWalStream')) AS waits",
        timeout=timeout,
    )
    return bool(rows[0]["waits"])


@dataclass(frozen=True, slots=True)
class Tablespace:
    """A tablespace that a user has created."""

    oid: int
    name: str
    location: str


async def tablespaces(conn: Connection, *, timeout: float = 5.0) -> tuple[Tablespace, ...]:
    """The tablespaces whose locations are outside of the data directory. Raises Unavailable."""
    rows = await fetch(
        conn,
        "SELECT oid::int8, spcname, pg_tablespace_location(oid) AS location FROM pg_tablespace"
        " WHERE pg_tablespace_location(oid) LIKE '/%%' ORDER BY 2",
        timeout=timeout,
    )
    return tuple(Tablespace(row["oid"], row["spcname"], row["location"]) for row in rows)


async def sees_file(conn: Connection, path: str, *, timeout: float = 5.0) -> bool:
    """Whether the server's machine has the file `path`. Raises Unavailable."""
    query = "SELECT (pg_stat_file(%s, true)).size IS NOT NULL AS seen"
    return bool((await fetch(conn, query, (path,), timeout=timeout))[0]["seen"])


async def history(conn: Connection, timeline: int, *, timeout: float = 5.0) -> bytes:
    """The history file of `timeline`; empty where there is none. Raises Unavailable."""
    rows = await fetch(
        conn,
        "SELECT pg_read_binary_file(%s, 0, 1000000, true) AS content",
        (f"pg_wal/{timeline:08X}.history",),
        timeout=timeout,
    )
    return bytes(rows[0]["content"] or b"")


async def read_wal(
    conn: Connection, name: str, start: int, length: int, *, timeout: float = 60.0
) -> bytes:
    """A part of a segment's file in pg_wal; empty where there is none. Raises Unavailable."""
    query = "SELECT pg_read_binary_file(%s, %s, %s, true) AS content"
    rows = await fetch(conn, query, (f"pg_wal/{name}", start, length), timeout=timeout)
    return bytes(rows[0]["content"] or b"")


async def has_wal(conn: Connection, lsn: str, *, timeout: float = 5.0) -> bool:
    """Whether a server still has the segment that `lsn` ends in. Raises Unavailable."""
    size = (await observe(conn, timeout=timeout)).wal_segment_size
    rows = await fetch(
        conn,
        "SELECT EXISTS (SELECT FROM pg_ls_waldir() WHERE right(name, 16) = %s) AS kept",
        (segment_name(1, (parse_lsn(lsn) - 1) // size, size)[8:],),
        timeout=timeout,
    )
    return bool(rows[0]["kept"])


async def keep_wal(conn: Connection, since: str = "", *, timeout: float = 5.0) -> str:
    """Have a server keep its WAL from `since` on until this session ends, as far as
    max_slot_wal_keep_size allows. The first call of a session makes its slot, and leaves `since`
    out: WAL is kept from now on. Returns where the WAL ends now. Raises Refused if
    max_replication_slots is reached, Unavailable."""
    slot = "('pgregent_copy_' || pg_backend_pid())::name"
    if since:
        query = f"SELECT pg_replication_slot_advance({slot}, %s::pg_lsn)"
    else:
        query = f"SELECT pg_create_physical_replication_slot({slot}, true, true)"
    await fetch(conn, query, (since,) if since else (), timeout=timeout)
    end = (
        "SELECT CASE WHEN pg_is_in_recovery() THEN pg_last_wal_replay_lsn()"
        " ELSE pg_current_wal_flush_lsn() END::text AS lsn"
    )
    rows = await fetch(conn, end, timeout=timeout)
    return str(rows[0]["lsn"])


async def standbys_archive_command(conn: Connection, *, timeout: float = 5.0) -> str | None:
    """The archive_command of a standby with archive_mode = on, which PostgreSQL does not run there.
    None if there is no command, or the server is not such a standby. Raises Unavailable."""
    rows = await fetch(
        conn,
        "SELECT current_setting('archive_command') AS command"
        " WHERE pg_is_in_recovery() AND current_setting('archive_mode') = 'on'",
        timeout=timeout,
    )
    return rows[0]["command"] or None if rows else None

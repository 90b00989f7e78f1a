"""Connects to PostgreSQL and runs statements. A call that times out abandons its query.

The query is not cancelled: psycopg's cancellation waits for a server that may be frozen, and
cancelling a commit that waits for synchronous standbys would make it visible without them. Instead,
the client shuts down its socket, which makes the connection unusable. The server then ends the
query within a second, unless it is committing.

The `timeout` of `connect`, `session`, `fetch` and `value` is multiplied by the timeout factor.
"""

import asyncio
import math
import os
import socket
from collections.abc import AsyncGenerator, Awaitable, Callable, Coroutine, Mapping, Sequence
from contextlib import asynccontextmanager, suppress
from dataclasses import dataclass, field, replace
from itertools import product
from string.templatelib import Template
from typing import Any, LiteralString, cast

import psycopg
from psycopg import errors
from psycopg.rows import DictRow, dict_row

from pgregent.common.adapters import dns
from pgregent.common.ports.time_limits import time_limit
from pgregent.common.utilities import superuser_sessions
from pgregent.common.utilities.postgresql_versions import Since
from pgregent.core.errors import Bug, Refused, Unavailable
from pgregent.postgres.connections.text_loaders import register_loaders

APPLICATION_NAME = "pgregent"
PREFIX = "pgregent"

MAINTENANCE_DATABASE = "postgres"
FALLBACK_DATABASE = "template1"
"""The default database, and the fallback if the first does not accept connections."""

_PROGRAM_OPTIONS: Mapping[str, str] = {
    **superuser_sessions.SETTINGS,
    "default_transaction_isolation": "read committed",
    "default_transaction_read_only": "off",
    "default_transaction_deferrable": "off",
    "statement_timeout": "0",
    "lock_timeout": "0",
    "idle_session_timeout": "0",
    "idle_in_transaction_session_timeout": "0",
    "exit_on_error": "off",
    # Compiling pg_rewind's query for the list of files takes half a second. Planner settings can
    # make even a status query look costly enough.
    "jit": "off",
}
"""Settings that the sessions of PostgreSQL's programs, such as pg_rewind, need too."""
_OPTIONS: Mapping[str, str] = {
    **_PROGRAM_OPTIONS,
    # Only a warning shows that a commit's wait for synchronous standbys was cancelled.
    "client_min_messages": "warning",
    "synchronous_commit": "on",
    # Abandoned queries that wait for a lock would use up the connections. No commit is affected.
    "client_connection_check_interval": "1s",
    "standard_conforming_strings": "on",
    "array_nulls": "on",
    "quote_all_identifiers": "off",
    "DateStyle": "ISO",
    "IntervalStyle": "postgres",
    "bytea_output": "hex",
    "extra_float_digits": "1",
    # Planner settings can make even a status query look costly enough for parallel workers.
    "max_parallel_workers_per_gather": "0",
}
"""Settings of every pgregent session. They override server, database and role defaults."""
_SUPERUSER_OPTIONS: Mapping[str, str] = {
    # Users' triggers do not run in these sessions, nor does a login trigger that rejects logins.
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
    "pgaudit.role": "",
    # They would evict the application's entries, and could wait for that module's lock.
    "pg_stat_statements.track": "none",
}
"""Further settings, which only a superuser may change."""
_SPACE = "\\ "
"""An escaped space within a value of libpq's `options`."""
_HANG_UP_S = 0.5
# psycopg counts them as operational, but trying again will not help.
_PERMANENT_ERRORS = (
    errors.ConfigurationLimitExceeded,
    errors.InsufficientPrivilege,
    errors.ObjectInUse,
    errors.ObjectNotInPrerequisiteState,
)

Query = LiteralString | Template
"""A statement. In a template string, `{value}` is sent as a parameter. `{name:i}` is quoted as an
identifier, `{value:l}` as a literal, and `{part:q}` inserts another template."""
Connection = psycopg.AsyncConnection[DictRow]
Attempt = Callable[..., Awaitable[Connection]]
"""Opens a connection, given libpq's parameters by name. Raises psycopg.OperationalError."""


@dataclass(frozen=True, slots=True)
class Server:
    """A server's address. `host` is a name, an IP address or a Unix socket directory."""

    host: str
    port: int | str

    def __str__(self) -> str:
        return f"{self.host}:{self.port}"

    @property
    def options(self) -> Mapping[str, str]:
        """The libpq options that select the primary among several hosts. A socket has no TLS, and
        libpq ignores `sslmode` there, but would still insist on channel binding."""
        if self.host.startswith(("/", "@")):
            return {"channel_binding": "disable"}
        return {"target_session_attrs": "read-write"} if "," in self.host else {}


@dataclass(frozen=True, slots=True, kw_only=True)
class Credentials:
    """A role, its password (hidden from repr), and further libpq options without secrets."""

    user: str
    password: str = field(repr=False)
    options: Mapping[str, str] = frozendict()
    other_password: str = field(default="", repr=False)
    """The one to try second. During a password change the role may have the old or the new one,
    because the agent's file and ALTER ROLE do not take effect together."""
    new_password: str = field(default="", repr=False)
    """Which of the two is configured, while the role is not known to have it."""

    @property
    def old_password(self) -> str:
        """The password that the role was last known to have."""
        return self.other_password if self.password == self.new_password else self.password

    @property
    def has_secret(self) -> bool:
        """True if the role has a password or a client certificate."""
        return bool(self.password) or "sslcert" in self.options

    def renewed(self, new: Credentials) -> Credentials:
        """Return `new`, which tries the old password first until the role is known to have the new
        one. Ignore a new role: that needs a restart."""
        if new.user != self.user:
            return self
        old = self.old_password
        if old and new.password and old != new.password:
            return replace(
                new, password=old, other_password=new.password, new_password=new.password
            )
        # After a change that was withdrawn, the role may have got that password all the same.
        other = self.new_password or self.other_password
        return replace(new, other_password=other if old == new.password else old)

    def swapped(self) -> Credentials:
        """Return a copy with the two passwords exchanged."""
        return replace(self, password=self.other_password, other_password=self.password)

    def for_replication(self, mode: str = "true") -> Credentials:
        """Return a copy that opens a physical replication connection, or with "database" a logical
        one."""
        return replace(self, options={**self.options, "replication": mode})


def libpq_options(settings: Mapping[str, str] = _PROGRAM_OPTIONS) -> str:
    """Return the value of libpq's `options`, or of PGOPTIONS, that makes these settings."""
    return " ".join(f"-c {name}={value.replace(' ', _SPACE)}" for name, value in settings.items())


async def connect(
    server: Server,
    credentials: Credentials,
    *,
    timeout: float,
    dbname: str = "",
    application_name: str = APPLICATION_NAME,
    settings: Mapping[str, str] | None = None,
    superuser: bool = False,
    attempt: Attempt = Connection.connect,
) -> Connection:
    """Open a connection within `timeout` seconds. With `superuser`, the role must be one, and its
    statements stay out of the server log and of pg_stat_statements. Raises Unavailable."""
    timeout = time_limit(timeout)
    options = {**_OPTIONS, **(_SUPERUSER_OPTIONS if superuser else {}), **(settings or {})}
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
        "options": libpq_options(options),
    }
    databases = (dbname,) if dbname else (MAINTENANCE_DATABASE, FALLBACK_DATABASE)
    try:
        login = _log_in(attempt, credentials, databases, parameters)
        return await with_timeout(login, timeout, None)
    except psycopg.Error as error:
        raise Unavailable(
            "postgres", f"could not connect to {server}: {error_text(error)}"
        ) from None
    except TimeoutError:
        reason = f"could not connect to {server}: no response within {timeout:g} s"
        raise Unavailable("postgres", reason) from None


@asynccontextmanager
async def session(
    server: Server, credentials: Credentials, *, timeout: float, **options: Any
) -> AsyncGenerator[Connection]:
    """Like `connect`, but close the connection when the block ends."""
    conn = await connect(server, credentials, timeout=timeout, **options)
    try:
        yield conn
    finally:
        await close(conn)


async def _log_in(
    attempt: Attempt,
    credentials: Credentials,
    databases: Sequence[str],
    parameters: Mapping[str, Any],
) -> Connection:
    """Try each database with each password, and return the first connection that succeeds."""
    parameters = {**parameters, **await _addresses(parameters)}
    current = credentials.password
    passwords = dict.fromkeys((current, credentials.other_password or current))
    failures: list[psycopg.OperationalError] = []
    for database, password in product(databases, passwords):
        try:
            conn = await attempt(dbname=database, password=password, **parameters)
        except psycopg.OperationalError as error:
            failures.append(error)
        else:
            await conn.set_autocommit(True)
            register_loaders(conn)
            conn.row_factory = dict_row
            conn.prepare_threshold = 1  # Planning costs more than running a status query.
            if "replication" not in parameters:  # Such a connection accepts no SQL.
                await _disable_transaction_timeout(conn)
            return conn
    raise failures[0]


async def _addresses(parameters: Mapping[str, Any]) -> dict[str, str]:
    """Resolve the host, so that psycopg does not have to. Raises OperationalError."""
    host = str(parameters["host"])
    if not host or host.startswith(("/", "@")) or "," in host or "hostaddr" in parameters:
        return {}
    try:
        found = await dns.addresses(host)
    except OSError as error:
        raise psycopg.OperationalError(f"could not resolve host {host!r}: {error}") from None
    return {"host": ",".join([host] * len(found)), "hostaddr": ",".join(found)}


def major_of(conn: Connection) -> int:
    return conn.info.server_version // 10000


async def _disable_transaction_timeout(conn: Connection) -> None:
    """Disable transaction_timeout. Before PostgreSQL 17 it would fail as a connection option."""
    if major_of(conn) >= Since.TRANSACTION_TIMEOUT:
        try:
            await conn.execute("SET transaction_timeout = 0")
        except BaseException:
            await close(conn)
            raise


async def close(conn: Connection | None) -> None:
    """Close the connection, if there is one, without waiting for the server. If another task's
    query still uses it, end that query first: it would read memory that libpq has freed."""
    if conn is None:
        return
    if conn.lock.locked():
        hang_up(conn)
    async with conn.lock:
        with suppress(psycopg.Error):
            await conn.close()


def hang_up(conn: Connection) -> None:
    """Shut down the socket, so that the task using the connection gets an error and closes it.
    Closing it here would leave the event loop with a descriptor that is soon reused."""
    with suppress(OSError, psycopg.Error), socket.socket(fileno=os.dup(conn.fileno())) as duplicate:
        duplicate.shutdown(socket.SHUT_RDWR)


async def with_timeout[T](
    work: Coroutine[Any, Any, T], timeout: float, conn: Connection | None
) -> T:
    """Return the result of `work`, or raise TimeoutError promptly after `timeout` seconds."""
    task = asyncio.ensure_future(work)
    finished = False
    try:
        finished = bool((await asyncio.wait({task}, timeout=timeout))[0])
    finally:
        if not finished:
            task.add_done_callback(_discard)
            if conn is None:
                task.cancel()
            else:
                hang_up(conn)
                await asyncio.wait({task}, timeout=_HANG_UP_S)
    if not finished:
        raise TimeoutError
    return task.result()


def _discard(task: asyncio.Task[Any]) -> None:
    # Close a connection that arrived too late, and ignore errors of abandoned work.
    if task.cancelled() or task.exception() is not None:
        return
    result = task.result()
    if isinstance(result, psycopg.AsyncConnection):
        cast(Connection, result).pgconn.finish()


def is_cancelled_wait(source_function: str | None) -> bool:
    """True if a notice from this function of the server may mean that a commit did not wait for its
    standbys. The text is translated, and the SQLSTATE (01000) is also that of harmless warnings,
    such as the one of transaction ID wraparound. A notice without a source counts too."""
    return not source_function or source_function.startswith("SyncRep")


def error_text(error: psycopg.Error) -> str:
    lines = str(error.diag.message_primary or error).strip().splitlines()
    return lines[0] if lines else type(error).__name__


def server_message(error: object) -> str:
    """Return the reason of a failed login, without libpq's preamble."""
    return str(error).rpartition("FATAL:")[2].strip()


async def fetch(conn: Connection, query: Query, *, timeout: float = 1.0) -> list[DictRow]:
    """Run a statement, and return its rows. Raises Refused, Unavailable."""

    async def work() -> list[DictRow]:
        cursor = await conn.execute(query)
        return await cursor.fetchall() if cursor.pgresult and cursor.pgresult.nfields else []

    return await _run(conn, work(), timeout)


async def fetch_bytes(conn: Connection, query: Query, *, timeout: float) -> bytes:
    """Return the one bytea value of a query; empty for NULL. As text, it would have twice the size.
    Raises Refused, Unavailable."""

    async def work() -> bytes:
        cursor = await conn.execute(query, binary=True)
        [row] = await cursor.fetchall()
        [content] = row.values()
        return content or b""

    return await _run(conn, work(), timeout)


async def count_rows(conn: Connection, statement: Query, *, timeout: float) -> int:
    """Run a statement, and return how many rows it has processed. Raises Refused, Unavailable."""
    return (await _run(conn, conn.execute(statement), timeout)).rowcount


async def _run[T](conn: Connection, work: Coroutine[Any, Any, T], timeout: float) -> T:
    timeout = time_limit(timeout)
    try:
        return await with_timeout(work, timeout, conn)
    except TimeoutError:
        raise Unavailable("postgres", f"query timed out after {timeout:g} s") from None
    except _PERMANENT_ERRORS as error:
        raise Refused(f"PostgreSQL rejected the query: {error_text(error)}") from error
    except (psycopg.OperationalError, errors.InterfaceError) as error:
        raise Unavailable("postgres", error_text(error)) from None
    except (errors.InternalError_, errors.SyntaxErrorOrAccessRuleViolation) as error:
        raise Bug(f"pgregent sent an invalid query: {error_text(error)}") from error
    except psycopg.Error as error:
        raise Refused(f"PostgreSQL rejected the query: {error_text(error)}") from error


async def value(conn: Connection, query: Query, *, timeout: float = 1.0) -> Any:
    """Like `fetch`, but return the first column of the first row; None if there is no row."""
    rows = await fetch(conn, query, timeout=timeout)
    return next(iter(rows[0].values())) if rows else None

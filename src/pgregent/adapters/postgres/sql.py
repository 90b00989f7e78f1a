"""Connects to PostgreSQL and runs statements. After its timeout, a call abandons its query.

The query is not cancelled: psycopg's cancellation waits for a server that may be frozen, and
cancelling a commit that waits for its standbys would make it visible without them. Instead, the
client side of the socket is shut down, and the connection cannot be used any more.
"""

import asyncio
import contextlib
import math
import os
import socket
from collections.abc import AsyncGenerator, Coroutine, Mapping, Sequence
from dataclasses import dataclass, field, replace
from itertools import product
from typing import Any, LiteralString, TypeVar, cast

import psycopg
from psycopg import errors, sql
from psycopg.rows import DictRow, dict_row

from pgregent.adapters import dns
from pgregent.core.errors import Bug, Refused, Unavailable

APPLICATION_NAME = "pgregent"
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
        return await with_timeout(_log_in(credentials, databases, parameters), timeout, None)
    except psycopg.Error as error:
        raise Unavailable("postgres", f"cannot connect to {server}: {error_text(error)}") from None
    except TimeoutError:
        reason = f"cannot connect to {server}: no answer within {timeout:g} s"
        raise Unavailable("postgres", reason) from None


@contextlib.asynccontextmanager
async def session(
    server: Server, credentials: Credentials, *, timeout: float, **options: Any
) -> AsyncGenerator[Connection]:
    """A connection that is closed when the block ends. The arguments are those of `connect`."""
    conn = await connect(server, credentials, timeout=timeout, **options)
    try:
        yield conn
    finally:
        await close(conn)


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
        found = await dns.addresses(host)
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
    with (
        contextlib.suppress(OSError, psycopg.Error),
        socket.socket(fileno=os.dup(conn.fileno())) as s,
    ):
        s.shutdown(socket.SHUT_RDWR)


async def with_timeout(work: Coroutine[Any, Any, T], timeout: float, conn: Connection | None) -> T:
    """The result of `work`, or TimeoutError at once after `timeout` seconds."""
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


def _discard(task: "asyncio.Task[Any]") -> None:
    # A connection that came too late is closed; errors of abandoned work concern nobody.
    if task.cancelled() or task.exception() is not None:
        return
    result = task.result()
    if isinstance(result, psycopg.AsyncConnection):
        cast(Connection, result).pgconn.finish()


def error_text(error: psycopg.Error) -> str:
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
        return await with_timeout(work(), timeout, conn)
    except TimeoutError:
        raise Unavailable("postgres", f"no answer within {timeout:g} s") from None
    except _REFUSALS as error:
        raise Refused(f"PostgreSQL refused: {error_text(error)}") from error
    except (psycopg.OperationalError, errors.InterfaceError) as error:
        raise Unavailable("postgres", error_text(error)) from None
    except (errors.InternalError_, errors.SyntaxErrorOrAccessRuleViolation) as error:
        raise Bug(f"PostgreSQL rejects a query of pgregent's: {error_text(error)}") from error
    except psycopg.Error as error:
        raise Refused(f"PostgreSQL refused: {error_text(error)}") from error

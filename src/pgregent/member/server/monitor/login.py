"""The agent's login to its own server, and what a failure says about that server.

The text of an error may be translated, so only its SQLSTATE is judged. libpq prints that code if
its verbosity is raised before the server replies. psycopg offers no way to do so, and therefore
this module polls the new connection itself, and finds libpq through psycopg's private modules.

If a release of psycopg changes those modules, logins still work, but their errors have no code and
count as harmless. The probe then still finds the faults that precede authentication.
"""

import asyncio
import ctypes
import functools
import logging
import re
import sys
from collections.abc import Callable
from typing import Any

import psycopg
from psycopg import pq
from psycopg.conninfo import make_conninfo
from psycopg.pq.abc import PGconn
from psycopg.rows import dict_row

from pgregent.member.server.monitor.scram_keys import ScramKeys
from pgregent.postgres.connections import sql
from pgregent.postgres.connections.probe import OF_DATABASE, is_fault

# libpq's PGVerbosity
_DEFAULT = 1
_VERBOSE = 2
_SERVER_ERROR = re.compile(r":  ([0-9A-Z]{5}): (.*)")
"""Follows the severity. An error of libpq itself, such as a bad certificate, has no code."""
_OF_AUTHENTICATION = re.compile(r".*\n.*, auth\.c:\d+")
"""An error and its location, which shows that it concerns only this client's pg_hba.conf line."""
_LOCK_NOT_AVAILABLE = "55P03"
_INVALID_PASSWORD = "28P01"

log = logging.getLogger("pgregent")


class Login:
    """Collects the server's errors during one `sql.connect`. That makes an attempt for each
    database and password, and libpq may repeat each with and without TLS."""

    def __init__(self, keys: ScramKeys) -> None:
        self._keys = keys
        self._was_password_rejected = False
        self._errors: dict[str, dict[str, str]] = {}
        """The messages by database and SQLSTATE."""

    @property
    def fault(self) -> str:
        """The error that keeps sessions out of every database that is open; empty if there is none.
        It outweighs a harmless refusal of another attempt, which has not got as far."""
        faults: list[str] = []
        for errors in self._errors.values():
            found = [text for code, text in errors.items() if is_fault(code)]
            if not found and errors.keys().isdisjoint(OF_DATABASE):
                return ""
            faults += found
        return faults[0] if faults else ""

    @property
    def met_lock(self) -> bool:
        """True if lock_timeout has ended an attempt."""
        return any(_LOCK_NOT_AVAILABLE in errors for errors in self._errors.values())

    async def attempt(self, **parameters: Any) -> sql.Connection:
        """Connect with these libpq parameters. Raises psycopg.OperationalError."""
        if keys := self._keys.options(parameters["password"]):
            try:
                return await self._connect(parameters | dict(keys))
            except psycopg.OperationalError:
                if not self._was_password_rejected:
                    raise
                # The same password may have been set again, which changes its salt.
                self._keys.forget()
        return await self._connect(parameters)

    async def _connect(self, parameters: dict[str, Any]) -> sql.Connection:
        errors = self._errors.setdefault(parameters["dbname"], {})
        pgconn = pq.PGconn.connect_start(make_conninfo(**parameters).encode())
        try:
            _set_verbosity(pgconn, _VERBOSE)
            if not await _complete(pgconn):
                text = pgconn.error_message.decode(errors="replace")
                # Without a code, any error may be about the password.
                has_no_code = _verbosity_setter() is None
                self._was_password_rejected = _INVALID_PASSWORD in text or has_no_code
                errors.update(_SERVER_ERROR.findall(_OF_AUTHENTICATION.sub("", text)))
                raise psycopg.OperationalError(_SERVER_ERROR.sub(r":  \2", text))
            _set_verbosity(pgconn, _DEFAULT)
            pgconn.nonblocking = 1
        except BaseException:
            pgconn.finish()
            raise
        return sql.Connection(pgconn, dict_row)


async def _complete(pgconn: PGconn) -> bool:
    """Poll a new connection until it has succeeded or failed. Each poll may replace its socket."""
    loop = asyncio.get_running_loop()
    status = pq.PollingStatus.WRITING
    while pgconn.status not in (pq.ConnStatus.OK, pq.ConnStatus.BAD):
        ready = asyncio.Event()
        descriptor = pgconn.socket
        reads = status == pq.PollingStatus.READING
        (loop.add_reader if reads else loop.add_writer)(descriptor, ready.set)
        try:
            await ready.wait()
        finally:
            (loop.remove_reader if reads else loop.remove_writer)(descriptor)
        status = pgconn.connect_poll()
    return pgconn.status == pq.ConnStatus.OK


def _set_verbosity(pgconn: PGconn, verbosity: int) -> None:
    if (setter := _verbosity_setter()) is not None:
        setter(pgconn.pgconn_ptr, verbosity)


@functools.cache
def _verbosity_setter() -> Callable[[int | None, int], int] | None:
    """Return PQsetErrorVerbosity of the libpq that psycopg uses, which may be a private copy. If
    that function cannot be found, warn and return None."""
    prototype = ctypes.CFUNCTYPE(ctypes.c_int, ctypes.c_void_p, ctypes.c_int)
    try:
        module = sys.modules[pq.PGconn.__module__]
        # The look-up in an extension module includes the libraries that it is linked to.
        library = module.impl.pq if pq.__impl__ == "python" else ctypes.CDLL(module.__file__)
        return prototype(("PQsetErrorVerbosity", library))
    except (AttributeError, KeyError, OSError) as error:
        log.warning(
            "could not find libpq in psycopg %s (%r), so sessions that fail after authentication "
            "will cause no failover: install an older psycopg, and report this to pgregent",
            psycopg.__version__,
            error,
        )
        return None

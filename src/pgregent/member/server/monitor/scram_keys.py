"""Keeps the SCRAM keys of the agent's password between its login checks.

Deriving them is slow by design, and libpq does it on the event loop at every login. From version 18
on, libpq accepts the keys instead. The server sees the same exchange either way.
"""

import asyncio
import contextlib
import hashlib
import hmac
import re
from base64 import b64decode, b64encode
from collections.abc import Mapping
from typing import LiteralString

from psycopg import pq

from pgregent.common.periodic.runner import Runner
from pgregent.common.periodic.work import WorkPlan
from pgregent.core.errors import Refused, Unavailable
from pgregent.postgres.connections import sql

_LIBPQ_WITH_KEYS = 180000
_SECRET: LiteralString = "SELECT rolpassword FROM pg_authid WHERE rolname = session_user"
_SCRAM_SECRET = re.compile(r"SCRAM-SHA-256\$(\d+):([^$]+)\$[^:]+:(.+)")


class ScramKeys:
    """The keys of the one password that has last worked."""

    def __init__(self, runner: Runner) -> None:
        self._password: str | None = None
        self._options: Mapping[str, str] = {}
        self._learning = runner.add(WorkPlan(name="deriving the keys for logins to this server"))

    def options(self, password: str) -> Mapping[str, str]:
        """Return the libpq options with this password's keys; none if they are unknown."""
        return self._options if password == self._password else {}

    def forget(self) -> None:
        self._learning.cancel()
        self._password = None

    def learn_and_close(self, conn: sql.Connection) -> None:
        """Close a new connection. If its keys are unknown, first read their salt through it, in the
        background."""
        is_new = conn.pgconn.used_password and conn.info.password != self._password
        if is_new and pq.version() >= _LIBPQ_WITH_KEYS and self._learning.is_due():
            self._learning.start(self._learn, conn, conn.info.password)
        else:
            conn.pgconn.finish()

    async def _learn(self, conn: sql.Connection, password: str) -> None:
        secret = None
        with contextlib.suppress(Unavailable):
            try:
                with contextlib.suppress(Refused):
                    secret = await sql.value(conn, _SECRET)
            finally:
                await sql.close(conn)
            self._options = await asyncio.to_thread(_derive, password, secret or "")
            self._password = password


def _derive(password: str, secret: str) -> dict[str, str]:
    """Return the keys of RFC 5802. Return none unless they match the server's secret: the role may
    have an MD5 password, or one that Unicode normalization changes."""
    if (found := _SCRAM_SECRET.fullmatch(secret)) is None:
        return {}
    salted = hashlib.pbkdf2_hmac("sha256", password.encode(), b64decode(found[2]), int(found[1]))
    client, server = (
        b64encode(hmac.digest(salted, label, "sha256")).decode()
        for label in (b"Client Key", b"Server Key")
    )
    return {"scram_client_key": client, "scram_server_key": server} if server == found[3] else {}

"""Finds out whether a standby does not stream because it cannot log in to its upstream.

The walreceiver's error is only in the server's log, in any format and language. So the agent opens
the same kind of connection itself.
"""

import asyncio

from pgregent.adapters.postgres import sql
from pgregent.adapters.postgres.server_config import ServerConfig
from pgregent.core.backoff import Backoff
from pgregent.core.errors import Unavailable
from pgregent.core.types.observation import PgState, Postgres
from pgregent.ports.postgres import Upstream
from pgregent.utilities.asyncio_tasks import Job

TIMEOUT = 5.0
PAUSES = Backoff(first=2.0, limit=15.0)
"""Before each login. A standby that merely changes its upstream streams again before the first."""


class UpstreamLogin:
    """`error` is why the last login failed. It is empty while the standby streams."""

    def __init__(self) -> None:
        self._job = Job()
        self._server: sql.Server | None = None
        self._logins = 0
        self.error = ""

    def start_due_task(
        self, config: ServerConfig, seen: Postgres, upstream: Upstream | None
    ) -> None:
        """Start the next login, if the server should be streaming and is not."""
        waits = seen.state is PgState.STANDBY and not seen.streaming and not config.nostream
        # Of several hosts, libpq would report only that none is a primary.
        if not waits or upstream is None or not upstream.host or upstream.any_host:
            self.cancel()
            return
        if (server := sql.Server(upstream.host, upstream.port)) != self._server:
            self.cancel()
            self._server = server
        self._job.start(self._try, server, config.replication.for_replication())

    def cancel(self) -> None:
        """Cancel the login, and forget the last one."""
        self._job.cancel()
        self._server = None
        self._logins = 0
        self.error = ""

    async def _try(self, server: sql.Server, role: sql.Credentials) -> None:
        self._logins += 1
        await asyncio.sleep(PAUSES.pause(self._logins))
        try:
            async with sql.session(server, role, timeout=TIMEOUT, dbname="replication"):
                self.error = ""
        except Unavailable as error:
            self.error = sql.server_message(error.reason)

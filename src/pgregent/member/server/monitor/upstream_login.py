"""Finds out whether a standby does not stream because it cannot log in to its upstream.

The walreceiver's error is only in the server's log, in any format and language. So the agent opens
the same kind of connection itself.
"""

from pgregent.common.periodic.runner import Runner
from pgregent.common.periodic.work import WorkPlan
from pgregent.common.ports.postgres import Upstream
from pgregent.core.backoff import Backoff
from pgregent.core.errors import Unavailable
from pgregent.core.types.observation import PgState, Postgres
from pgregent.member.server.server_config import ServerConfig
from pgregent.postgres.connections import sql

TIMEOUT = 5.0
LOGIN_EVERY = 8.0
PAUSES = Backoff(first=2.0, limit=15.0)
"""A standby that merely changes its upstream streams again before the first login."""


class UpstreamLogin:
    """`error` is why the last login failed. It is empty while the standby streams."""

    def __init__(self, runner: Runner) -> None:
        plan = WorkPlan(
            name="trying the login to the upstream",
            interval=LOGIN_EVERY,
            delay=PAUSES.first,
            backoff=PAUSES,
            has_own_finding=True,
        )
        self._work = runner.add(plan)
        self._server: sql.Server | None = None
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
        self._work.start_if_due(self._try, server, config.replication.for_replication())

    def cancel(self) -> None:
        """Cancel the login, and forget the last one."""
        self._work.cancel()
        self._server = None
        self.error = ""

    async def _try(self, server: sql.Server, role: sql.Credentials) -> None:
        try:
            async with sql.session(server, role, timeout=TIMEOUT, dbname="replication"):
                self.error = ""
        except Unavailable as error:
            self.error = sql.server_message(error.reason)
            raise

"""Spares a repair that has just begun a second survey of the repository."""

import time

from pgregent.common.ports.postgres import Upstream
from pgregent.common.ports.replica_methods import ReplicaMethod
from pgregent.member.server.datadir.repair import delta_restore
from pgregent.member.server.datadir.repair.delta_restore import Choice
from pgregent.member.server.server_config import ServerConfig

_VALID_S = 10.0
"""After a longer pause, there may have been a failover, or a backup may have expired."""


class BackupChooser:
    """Both methods raise the errors of `delta_restore.choose`."""

    def __init__(self) -> None:
        self._kept: Choice | None = None
        self._kept_until = 0.0

    async def choose_in_advance(
        self, config: ServerConfig, method: ReplicaMethod, source: Upstream
    ) -> None:
        """Make sure that there is a backup, and keep it for the next call of `choose`."""
        self._kept = None
        self._kept = await delta_restore.choose(config, method, source)
        self._kept_until = time.monotonic() + _VALID_S

    async def choose(self, config: ServerConfig, method: ReplicaMethod, source: Upstream) -> Choice:
        """Return the backup for one attempt. Each further attempt surveys the repository again."""
        kept = self._kept if time.monotonic() < self._kept_until else None
        self._kept = None
        if kept is not None and (kept.method, kept.source) == (method, source):
            return kept
        return await delta_restore.choose(config, method, source)

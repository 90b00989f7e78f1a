"""Keeps `Node.backups` up to date, so that no scrape has to wait for the repository."""

import asyncio
import contextlib
import time
from dataclasses import replace

from pgregent.adapters.postgres.own_thread import in_own_loop
from pgregent.adapters.postgres.queries.archive import last_archived_time
from pgregent.adapters.postgres.server import LocalServer
from pgregent.adapters.postgres.server_config import ServerConfig
from pgregent.api.node import Node
from pgregent.backups.repositories.mounts import remember_directory
from pgregent.backups.repositories.stanza import read_stanza, uses_pgbackrest
from pgregent.backups.results import load_tests
from pgregent.core.errors import Refused, Unavailable
from pgregent.core.types.backup_status import BackupStatus
from pgregent.ports.time_limits import time_limit

FIRST_AFTER_S = 10.0
ARCHIVER_EVERY_S = 60.0
REPOSITORY_EVERY_S = 300.0
WAIT_S = 4.0
TIMEOUT_S = 60.0
"""After the first, the repository's previous answer is used. After the second, it is unreadable."""


class BackupWatch:
    """A playground, whose DCS is a file, is not expected to have backups."""

    def __init__(self, server: LocalServer, node: Node, *, is_playground: bool) -> None:
        self._server = server
        self._node = node
        self._is_playground = is_playground
        self._reading: asyncio.Task[None] | None = None
        self._began = float("-inf")
        self._found = BackupStatus()

    async def run(self) -> None:
        await asyncio.sleep(FIRST_AFTER_S)
        while True:
            await self.refresh(REPOSITORY_EVERY_S if self._found.last_backup else 0.0)
            await asyncio.sleep(ARCHIVER_EVERY_S)

    async def refresh(self, max_age: float = 0.0) -> BackupStatus:
        """Read the repository too, unless that was done in the last `max_age` seconds."""
        (archives, archived), found = await asyncio.gather(
            self._ask_archiver(), self._ask_repository(max_age)
        )
        needs_backups = not (self._is_playground or self._node.state.settings.is_standby_cluster)
        if archives is False and needs_backups and not found.uses_pgbackrest:
            found = replace(found, last_backup=0.0)
        self._node.backups = replace(found, at=time.time(), last_archived=archived)
        return self._node.backups

    async def _ask_archiver(self) -> tuple[bool | None, float | None]:
        if self._node.serving or self._node.is_standby_leader:
            with contextlib.suppress(OSError, Refused, Unavailable):
                async with asyncio.timeout(time_limit(WAIT_S)):
                    return await last_archived_time(self._server.config)
        return None, None

    async def _ask_repository(self, max_age: float) -> BackupStatus:
        config = self._server.config
        register = self._node.state.register
        if not uses_pgbackrest(config) or register is None:
            return BackupStatus()
        age = time.monotonic() - self._began
        if self._reading is None or (self._reading.done() and age >= max_age):
            self._began = time.monotonic()
            age = 0.0
            self._reading = asyncio.create_task(self._read(config, register.system_id))
        # A reading that hangs in a lost mount cannot be cancelled, and no second one is started.
        _, hangs = await asyncio.wait({self._reading}, timeout=time_limit(WAIT_S))
        if hangs and age > TIMEOUT_S:
            self._found = replace(self._found, last_backup=None, error="it does not answer")
        return replace(self._found, uses_pgbackrest=True)

    async def _read(self, config: ServerConfig, system_id: str) -> None:
        try:
            self._found = await in_own_loop(config.data_dir, lambda: _status(config, system_id))
        except (OSError, Refused, Unavailable) as error:
            self._found = BackupStatus(error=str(error))


async def _status(config: ServerConfig, system_id: str) -> BackupStatus:
    tests = load_tests(config, system_id)
    last, success = (one.finished_at if one else 0.0 for one in (tests.last, tests.last_success))
    found = BackupStatus(last_test=last, last_successful_test=success)
    try:
        stanza = await read_stanza(config, TIMEOUT_S)
    except (Refused, Unavailable) as error:
        return replace(found, error=str(error))
    if not stanza.system_id:
        return replace(found, error=f"it is not mounted, or has no stanza {stanza.name}")
    await remember_directory(config, stanza)
    times = (backup.finished_at for backup in stanza.backups_of(system_id))
    return replace(found, last_backup=max(times, default=0.0))

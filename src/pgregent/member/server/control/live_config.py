"""Rewrites the configuration files of the running server, and waits for their reload."""

import asyncio
import contextlib
import time
from collections.abc import Callable, Mapping
from dataclasses import replace

from pgregent.common.periodic.runner import Runner
from pgregent.common.ports.postgres import FOLLOWED, Upstream
from pgregent.common.utilities.asyncio_tasks import POLL_INTERVAL, FileRunner, Poll
from pgregent.core.errors import Refused, Unavailable
from pgregent.member.server.conf import access_files, conf_files
from pgregent.member.server.conf.conf_files import RoleSettings
from pgregent.member.server.control.commit_release import CommitRelease
from pgregent.member.server.control.supervisor import Supervisor
from pgregent.member.server.monitor.observer import Observer
from pgregent.member.server.server_config import ServerConfig
from pgregent.postgres.queries import config as config_queries

LOGIN_RECOVERY_TIMEOUT = 1.0
"""Seconds to wait after a reload for a server that rejected the agent's login to accept it."""
RELOAD_TIMEOUT = 5.0
"""Seconds to wait for the server to reload its configuration."""


class LiveConfig:
    """Remembers what the files contain beyond `config()`, so that a rewrite keeps it."""

    def __init__(
        self,
        config: Callable[[], ServerConfig],
        upstream_cluster: Callable[[], Upstream],
        observer: Observer,
        supervisor: Supervisor,
        files: FileRunner,
        *,
        runner: Runner,
    ) -> None:
        self._config = config
        self._upstream_cluster = upstream_cluster
        self._observer = observer
        self._supervisor = supervisor
        self._files = files
        self.open_to_clients: bool | None = None
        """Whether pg_hba.conf accepts clients; None if an earlier agent wrote the file."""
        self.role = RoleSettings()
        self.commit_release = CommitRelease(observer, runner, files, reload=supervisor.reload)
        self.changed_at = 0.0
        """Unix time of the last reload that changed parameters."""

    async def apply(self) -> None:
        """Rewrite all files and reload them. This works even if the server rejects its agent."""
        if (self._config().data_dir / "standby.signal").exists():
            # A standby is always open to clients. A primary that an earlier agent started may be
            # open or not: `admit` opens it.
            self.open_to_clients = True
        await self._files(self._rewrite)
        if self.role.standbys:  # Consumers must not wait for slots that no standby uses any more.
            await self._files(conf_files.write_role, self._config(), self.role)
        guard = await self._supervisor.connect()
        self.changed_at = time.time()
        await guard.signal("HUP")
        until = time.monotonic() + LOGIN_RECOVERY_TIMEOUT
        while self._observer.login_error and time.monotonic() < until:
            await asyncio.sleep(POLL_INTERVAL)
            await self._observer.check_login()

    def _rewrite(self) -> None:
        conf_files.write_static(self._config())
        if self.open_to_clients is not None:
            access_files.write_hba(self._config(), open_to_clients=self.open_to_clients)
        self.rewrite_password()

    def rewrite_password(self) -> None:
        """Write the current replication password, and the upstream cluster's current address."""
        if self._follows_upstream_cluster():
            self.role = replace(self.role, upstream=self._upstream_cluster())
        if self.role.upstream is not None:
            conf_files.write_role(self._config(), self.role)

    def _follows_upstream_cluster(self) -> bool:
        is_leader = self.role.upstream is not None and self.role.upstream.name == FOLLOWED
        return is_leader and self._config().upstream_cluster is not None

    async def choose_hosts(self) -> None:
        """Let a standby leader stream from an upstream standby only while there is no primary."""
        if self._follows_upstream_cluster() and self.role.upstream != (
            new := self._upstream_cluster()
        ):
            await self.try_role(replace(self.role, upstream=new))

    async def try_role(self, role: RoleSettings) -> bool:
        """Write and reload a change of the role that no commit's safety depends on. Return True on
        success."""
        self.commit_release.forbid()
        self.role = role
        with contextlib.suppress(Refused, Unavailable):
            await self._files(conf_files.write_role, self._config(), role)
            await self._supervisor.reload()
            return True
        return False

    async def pending_restart(self) -> Mapping[str, tuple[str, str]]:
        """Wait for the last reload, and return the parameters that need a restart."""
        if self._observer.postmaster is None:
            return {}
        async for _ in Poll(timeout=RELOAD_TIMEOUT):
            async with self._observer.connection() as conn:
                if await config_queries.loaded_at(conn) >= self.changed_at:
                    break
        self.changed_at = 0.0
        async with self._observer.connection() as conn:
            return await config_queries.pending_restart(conn)

    async def lock_out_writers(self) -> None:
        """Close pg_hba.conf, and make superusers, whom it still accepts, read-only by default. The
        next change of the role undoes the latter."""
        self.commit_release.forbid()
        await self._files(conf_files.write_role, self._config(), self.role, read_only=True)
        await self.set_open_to_clients(False)

    async def set_open_to_clients(self, is_open: bool) -> None:
        """Open or close pg_hba.conf to clients, and wait until the postmaster has reloaded it."""
        self.open_to_clients = is_open
        await self._files(access_files.write_hba, self._config(), open_to_clients=is_open)
        before = await self._loaded_at()
        await self._supervisor.reload()
        async for _ in Poll(timeout=RELOAD_TIMEOUT):
            if await self._loaded_at() != before:  # It may be earlier: a clock can be set back.
                return
        raise Unavailable("postgres", "timed out waiting for the reload of pg_hba.conf")

    async def _loaded_at(self) -> float:
        async with self._config().local_session() as conn:
            return await config_queries.loaded_at(conn)

"""Reverts changes to the agent's own parameters, on which commit safety depends, whether they were
made by ALTER SYSTEM or in postgresql.conf. `unsafe_settings` reports the other unsafe settings."""

import asyncio
import logging
from collections.abc import Awaitable, Callable

from pgregent.common.periodic.runner import Runner
from pgregent.common.periodic.work import WorkPlan
from pgregent.common.utilities import parameter_names
from pgregent.common.utilities.asyncio_tasks import FileRunner
from pgregent.core.backoff import Backoff
from pgregent.core.types.observation import PgState, Postgres
from pgregent.member.server.conf import conf_files
from pgregent.member.server.monitor.observer import Observer
from pgregent.member.server.server_config import ServerConfig
from pgregent.postgres.conf.auto_conf import read_owned_settings
from pgregent.postgres.conf.setting_lines import parse_lines, value_text
from pgregent.postgres.formats import conf_format

REVERT_PAUSES = Backoff(first=1.0, limit=8.0, steady=5)
_DURABILITY_PARAMETERS = ("fsync", "full_page_writes", "synchronous_commit")

log = logging.getLogger("pgregent")


class OwnSettings:
    """Looks for changes after each reload. `reload` reloads the server, and `names` returns the
    synchronous_standby_names last written."""

    def __init__(
        self,
        observer: Observer,
        runner: Runner,
        files: FileRunner,
        reload: Callable[[], Awaitable[None]],
        names: Callable[[], str],
    ) -> None:
        self._observer = observer
        self._files = files
        self._reload = reload
        self._names = names
        name = "reverting changes to pgregent's settings"
        self._reverting = runner.add(WorkPlan(name=name, backoff=REVERT_PAUSES, report_after=5.0))
        self._loaded_at = 0.0

    def start_due_task(self, seen: Postgres) -> None:
        """Start to revert changes, if the server has reloaded its files."""
        if seen.state not in (PgState.PRIMARY, PgState.STANDBY):
            self.cancel()
            return
        reloaded = self._observer.loaded_at != self._loaded_at
        # The core handles changed synchronous_standby_names: it reapplies them, undoing the change.
        names_differ = seen.state is PgState.PRIMARY and seen.standby_names != self._names()
        if reloaded and self._reverting.is_due():
            self._loaded_at = self._observer.loaded_at
            self._reverting.start(self._revert, leave_names=names_differ)
        elif self._reverting.has_failed:
            self._reverting.start(self._revert, leave_names=names_differ)

    def cancel(self) -> None:
        """Cancel the work, because the server or the agent stops."""
        self._reverting.cancel()
        self._loaded_at = 0.0

    async def _revert(self, *, leave_names: bool) -> None:
        config = self._observer.config
        if edited := await asyncio.to_thread(_was_edited, config):
            log.warning("reverting manual changes to pgregent's settings in postgresql.conf")
            await self._files(conf_files.write_static, self._observer.config)
        altered = await asyncio.to_thread(read_owned_settings, config.data_dir)
        if altered and not leave_names:
            await self._files(conf_files.strip_auto_conf, config)
        if edited or (altered and not leave_names):
            await self._reload()


def _was_edited(config: ServerConfig) -> bool:
    """True if a safety or role parameter was edited in the agent's postgresql.conf."""
    text = (config.conf_dir / conf_format.POSTGRESQL_CONF).read_text(errors="replace")
    found = {line.name: line.value for line in parse_lines(text)}
    ours = config.all_parameters(config.name)
    changed = any(found.get(name) != value_text(ours[name]) for name in _DURABILITY_PARAMETERS)
    return changed or not parameter_names.ROLE.isdisjoint(found)

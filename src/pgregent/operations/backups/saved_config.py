"""Puts the dynamic configuration into backups, and takes it from a restored one."""

import asyncio
import json
import logging
from contextlib import suppress
from dataclasses import dataclass, field

from pgregent.common.periodic.runner import Runner
from pgregent.common.periodic.work import WorkPlan
from pgregent.common.ports.dcs import CasDone
from pgregent.common.utilities.atomic_files import remove_file, write_file
from pgregent.core.effects import Start
from pgregent.core.errors import Refused, Unavailable
from pgregent.core.state import State
from pgregent.core.types.observation import PgState, Problem
from pgregent.core.types.problem_kinds import WORK_FAILING
from pgregent.member.agent.dynamic_config import Check, DynamicConfig
from pgregent.member.agent.patroni_keys.documents import Document, parse_object
from pgregent.member.config.restored import only_archiving, with_backup
from pgregent.member.server.datadir import dynamic_copy
from pgregent.member.server.local_server import LocalServer
from pgregent.member.server.saved import incidents

_FIRST_AFTER_S = 5.0
_CHECK_EVERY_S = 60.0

log = logging.getLogger("pgregent")


@dataclass(slots=True)
class BackupConfig:
    """`apply` applies a dynamic configuration to this agent. Call `before_start` before each start,
    and `save` after each change."""

    dynamic: DynamicConfig
    server: LocalServer
    state: State
    apply: Check
    _is_saved: bool = False
    _writing: asyncio.Lock = field(default_factory=asyncio.Lock)

    def start(self, runner: Runner) -> None:
        """Save in the background too, since the server may already run, and a `save` may fail."""

        async def save_if_due() -> None:
            if not self._is_saved:
                await self._write()

        name = "saving the dynamic configuration for backups"
        runner.repeat(
            WorkPlan(name=name, interval=_CHECK_EVERY_S, delay=_FIRST_AFTER_S), save_if_due
        )

    async def save(self) -> None:
        """Update the copy in the data directory, if that is in use. Otherwise a start does."""
        with suppress(Refused):
            await self._write()

    async def _write(self) -> None:
        state = self.state
        runs = state.running or state.postgres.state is PgState.STARTING
        if (runs or isinstance(state.running_effect, Start)) and not state.has_foreign_data:
            async with self._writing:
                self._is_saved = False
                text = json.dumps(self.dynamic.document, indent=1) + "\n"
                await asyncio.to_thread(dynamic_copy.save, self.server.config, text)
                self._is_saved = True

    async def before_start(self, standby: bool) -> None:
        """Store a restored backup's configuration, so that the primary starts with it. Raises
        Refused, Unavailable; the next start tries again."""
        due = self.server.config.data_dir / dynamic_copy.DUE_FILE
        if not standby and due.exists():
            await self._take_over(due.read_text("utf-8", "replace"))
            await asyncio.to_thread(remove_file, due)
        await self.save()

    async def _take_over(self, text: str) -> None:
        backup = parse_object(text)
        try:
            await self._merge(backup)
            log.info("took the dynamic configuration from the restored backup")
        except Refused as error:
            kept = self.server.config.state_dir / "dynamic.rejected.json"
            await asyncio.to_thread(write_file, kept, text)
            why = f"the backup's dynamic configuration was not restored, and is in {kept}: {error}"
            remedy = f"apply it with `edit-config`, and run `pgregent clear-reports {WORK_FAILING}`"
            incidents.add(kept.parent, Problem(kind=WORK_FAILING, text=f"{why}; {remedy}"))
            try:
                await self._merge(only_archiving(backup))
            except Refused as again:
                log.error("could not restore the backup's settings for archiving: %s", again)

    async def _merge(self, backup: Document) -> None:
        present, version = await self.dynamic.read()
        merged = with_backup(present, backup)
        parsed = await self.dynamic.validate(merged)
        if not isinstance(await self.dynamic.exchange(version, merged), CasDone):
            raise Unavailable("dcs", "could not store the backup's dynamic configuration")
        await self.apply(parsed)

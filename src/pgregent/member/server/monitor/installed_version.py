"""Follows the version of the programs that the next start would run, which a package can change."""

import asyncio

from pgregent.common.periodic.runner import Runner
from pgregent.common.periodic.work import WorkPlan
from pgregent.core.types.observation import Postgres
from pgregent.member.server.monitor.observer import Observer
from pgregent.postgres.instance import Instance
from pgregent.postgres.programs.installation import installed_version


class InstalledVersion:
    """`number` is a server_version_num; 0 while the programs cannot be run."""

    def __init__(self, observer: Observer, runner: Runner) -> None:
        self._observer = observer
        self._reading = runner.add(
            WorkPlan(name="reading the installed version", interval=1.0, has_own_finding=True)
        )
        self.number = 0

    def start_due_task(self, _: Postgres) -> None:
        self._reading.start_if_due(self._read, self._observer.config)

    def cancel(self) -> None:
        self._reading.cancel()

    async def _read(self, instance: Instance) -> None:
        number = 0
        try:
            number = await asyncio.to_thread(installed_version, instance.bin_dir, instance.owner)
        finally:
            self.number = number

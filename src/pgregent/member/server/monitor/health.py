"""Runs the checks of a server that only lead to problems and faults in its observation."""

from collections.abc import Awaitable, Callable

from pgregent.common.periodic.runner import Runner
from pgregent.common.utilities.asyncio_tasks import FileRunner
from pgregent.core.types.large_value import updated
from pgregent.core.types.observation import PgState, Postgres, Problem
from pgregent.core.types.problem_kinds import MEMBER_UNFIT
from pgregent.member.server.monitor import disks
from pgregent.member.server.monitor.checksums import ChecksumMonitor
from pgregent.member.server.monitor.locales import LocaleMonitor
from pgregent.member.server.monitor.observer import Observer
from pgregent.member.server.monitor.safety_settings import SettingsMonitor
from pgregent.member.server.monitor.wraparound import WraparoundMonitor


class HealthChecks:
    """Checks the settings, locales, checksums, transaction IDs and disks. `reload` reloads the
    server."""

    def __init__(
        self,
        observer: Observer,
        runner: Runner,
        files: FileRunner,
        reload: Callable[[], Awaitable[None]],
    ) -> None:
        self._observer = observer
        self._settings = SettingsMonitor(observer, runner, files, reload)
        self._locales = LocaleMonitor(observer, runner)
        self._checksums = ChecksumMonitor(observer, runner)
        self._wraparound = WraparoundMonitor(observer, runner)
        self._disks = disks.DiskMonitor()

    def start_due_tasks(self, seen: Postgres, names: str) -> None:
        """Start the checks that are due. `names` is the synchronous_standby_names last written."""
        self._settings.start_due_tasks(seen, names)
        self._locales.start_due_task(seen)
        self._checksums.start_due_task(seen)
        self._wraparound.start_due_task(seen)

    def with_findings(self, seen: Postgres, watchdog_error: str, *, closing: bool) -> Postgres:
        """Return `seen` with its fault, and with further problems. Blocks."""
        observer = self._observer
        config = self._observer.config
        fault = None
        unfit = watchdog_error or disks.full_disk_message(
            config.data_dir, config.data_dir / "pg_wal"
        )
        found = (
            *self._settings.problems(seen),
            *([Problem(kind=MEMBER_UNFIT, text=unfit)] if unfit else []),
        )
        if seen.state in (PgState.PRIMARY, PgState.STANDBY) and not closing:
            fault = observer.session_fault or self._disks.check(config, seen) or observer.login_hang
        else:
            self._disks.close()
        found += (*self._locales.problems, *self._wraparound.problems, *self._disks.problems)
        found += self._checksums.problems
        return updated(seen, problems=(*seen.problems, *found), fault=fault)

    def close(self) -> None:
        """Stop all checks, because the agent stops."""
        self._settings.cancel_all()
        self._locales.cancel()
        self._checksums.cancel()
        self._wraparound.cancel()
        self._disks.close()

"""Observes the local server, and starts the background work that its state calls for."""

import asyncio
import contextlib
import time
from dataclasses import replace
from typing import Protocol

from pgregent.common.periodic.runner import Runner
from pgregent.common.ports.postgres import Answer, Upstream
from pgregent.core.effects import FindLosses
from pgregent.core.errors import Refused, Unavailable
from pgregent.core.events import LossesFound
from pgregent.core.replacement import without_consequences
from pgregent.core.types.large_value import updated
from pgregent.core.types.observation import PgState, Postgres
from pgregent.member.server.actions.lifecycle import ServerLifecycle
from pgregent.member.server.control.hooks import AgentView, ServerHooks
from pgregent.member.server.control.passwords import PasswordChange
from pgregent.member.server.monitor.check import Checks
from pgregent.member.server.monitor.checks import member_checks
from pgregent.member.server.monitor.collations import CollationMonitor
from pgregent.member.server.monitor.disks import DiskMonitor
from pgregent.member.server.monitor.health import with_faults
from pgregent.member.server.monitor.installed_version import InstalledVersion
from pgregent.member.server.monitor.safety_settings import OwnSettings
from pgregent.member.server.monitor.server_certificates import ServerCertificates
from pgregent.member.server.monitor.stuck_standby import StuckStandbyMonitor
from pgregent.member.server.monitor.upstream_login import UpstreamLogin
from pgregent.member.server.process import long_scripts
from pgregent.member.server.promotion import promotion, switchover_losses
from pgregent.member.server.saved import incidents
from pgregent.member.server.server_config import ServerConfig
from pgregent.member.server.standby.idle_readers import IdleReaders
from pgregent.member.server.subscriptions.durability import SubscriptionDurability
from pgregent.member.server.subscriptions.lag import SubscriptionLag
from pgregent.member.server.subscriptions.origins import OtherSubscriptions
from pgregent.postgres.connections import sql
from pgregent.postgres.connections.probe import probe

RECOVERING = (PgState.STARTING, PgState.STANDBY)
OTHER_PASSWORD_AFTER = 2.0
"""Seconds between a standby's attempts to stream with its old and its new password."""


class Monitor(Protocol):
    """Background work that the server's state calls for. One that only reports is a `Check`, unless
    it waits for other hosts, as `SubscriptionLag` does: the checks take turns."""

    def start_due_task(self, seen: Postgres, /) -> None: ...

    def cancel(self) -> None: ...


class Monitoring(ServerLifecycle):
    """Each observation also drives the monitors, so that they need no timers of their own."""

    def __init__(
        self,
        config: ServerConfig,
        agent: AgentView,
        hooks: ServerHooks,
        runner: Runner,
        lease: float = 5.0,
    ) -> None:
        super().__init__(config, agent, hooks, runner, lease)
        self._stuck = StuckStandbyMonitor(self._observer)
        self._disks = DiskMonitor()
        self.checks = Checks(member_checks(), self._observer, runner)
        self._collations = CollationMonitor(self._observer, runner, agent.has_other_libraries)
        self._installed = InstalledVersion(self._observer, runner)
        self._idle_readers = IdleReaders(self._observer, runner)
        self.certificates = ServerCertificates(self._observer, runner, self._supervisor.reload)
        self.passwords = PasswordChange(
            self._config,
            self._use_role,
            self._observer,
            runner,
            self._files,
            find_obstacle=hooks.find_password_obstacle,
        )
        self._subscription_lag = SubscriptionLag(self._observer, runner)
        self._other_subscriptions = OtherSubscriptions(self._observer, runner)
        self._upstream_login = UpstreamLogin(runner)
        self._monitors: tuple[Monitor, ...] = (
            OwnSettings(
                self._observer,
                runner,
                self._files,
                self._supervisor.reload,
                lambda: self._live.role.names,
            ),
            self.checks,
            self._installed,
            self.certificates,
            self.passwords,
            SubscriptionDurability(self._observer, runner),
            self._subscription_lag,
            self._other_subscriptions,
            self.subscription_gaps,
        )
        self.upgrade_progress = 0
        """Grows while this standby builds its upgraded cluster, which keeps the primary waiting."""
        self._password_tried_at = float("-inf")

    def _cancel_tasks(self) -> None:
        super()._cancel_tasks()
        for monitor in self._monitors:
            monitor.cancel()
        self._disks.close()
        self._collations.cancel()
        self._idle_readers.cancel()
        self._upstream_login.cancel()

    async def observe(self) -> Postgres:
        supervisor = self._supervisor
        watchdog = self._supervisor.watchdog
        is_ending = supervisor.closing or supervisor.is_exiting
        if not is_ending and (supervisor.guard is None or watchdog.failure):
            with contextlib.suppress(Refused, Unavailable):
                await watchdog.set_up(await supervisor.connect(), self.config.watchdog)
        with contextlib.suppress(Unavailable):
            await supervisor.find_started_server()
        observed = await self._observer.observe()
        self._stall_reports.start_due_task(observed)
        self._live.commit_release.start_due_task(observed)
        observed = self._live.commit_release.without_stand_in(observed)
        if observed.state is PgState.PRIMARY and observed.position is not None:
            await self._correct_history(observed.position.timeline)
        for monitor in self._monitors:
            monitor.start_due_task(observed)
        await self._collations.start_due_tasks(observed)
        observed = updated(
            observed,
            collations=self._collations.found,
            version=self._observer.version or 0,
            installed_version=self._installed.number,
        )
        self._idle_readers.withdraw_if_unwanted()
        if self._other_subscriptions.origins:  # The subscriptions of extensions count too.
            observed = updated(observed, runs_subscriptions=True)
        self.tuning.start_due_tasks(observed)
        self._upstream_login.start_due_task(self.config, observed, self._live.role.upstream)
        if self._upstream_login.error:
            observed = replace(observed, upstream_error=self._upstream_login.error)
        self._background.start_due_tasks(self.config, observed, self._live.role.upstream)
        if observed.state is PgState.STARTING:
            is_standby = (self.config.data_dir / "standby.signal").exists()
            observed = replace(observed, starts_as_standby=is_standby)
        if observed.state in RECOVERING:
            observed = updated(observed, divergence=self._background.divergence)
        in_lineage = self._background.is_in_upstream_history(self.config, observed)
        self._archiving.start_due_work(self.config, observed, self._root_upstream(), in_lineage)
        upstream = self._live.role.upstream
        from_archive = upstream is not None and (self.config.nostream or not upstream.host)
        if observed.streaming or (from_archive and observed.state is PgState.STANDBY):
            await self._replacement.confirm_working(self.config)
        if observed.state is PgState.STANDBY:
            await self._live.choose_hosts()
        if observed.state is PgState.STANDBY and not observed.streaming and upstream is not None:
            await self._try_other_password()
        else:
            self._password_tried_at = time.monotonic()
        observed = await asyncio.to_thread(self._with_slots_and_problems, observed)
        of_agent = (*self._agent.problems(), *self._runner.problems)
        observed = updated(observed, problems=without_consequences((*of_agent, *observed.problems)))
        observed = await self.storage.with_finding(observed)
        return self._replay.with_findings(await self._stuck.with_finding(observed))

    async def _correct_history(self, timeline: int) -> None:
        """Correct the history file before anybody learns of a promotion, whose reply may be lost:
        standbys then fetch that file, and only once."""
        if timeline != self._corrected_timeline:
            with contextlib.suppress(Refused):
                await self._files(promotion.correct_history, self.config, timeline)
                self._corrected_timeline = timeline

    def _with_slots_and_problems(self, observed: Postgres) -> Postgres:
        observed = self.slots.with_slot_status(self.config, observed)
        past = incidents.current(self.config.state_dir)
        present = (*self._archiving.problems, *self._background.problems, *observed.problems)
        present += self._observer.problems + self._supervisor.problems
        present += self.passwords.problems + long_scripts.problems(self.config.state_dir)
        present += self._subscription_lag.problems + self._other_subscriptions.problems
        present += self.checks.findings(announced=True)
        steps = observed.promotion_steps + self.upgrade_progress
        supervisor = self._supervisor
        observed = updated(
            observed,
            problems=present,
            promotion_steps=steps,
            is_exiting=supervisor.is_exiting,
            watchdog_limits=supervisor.watchdog.limits,
        )
        watchdog_error = supervisor.watchdog.attempts.report
        observed = with_faults(
            observed, self._observer, self._disks, watchdog_error, closing=supervisor.closing
        )
        return updated(observed, problems=(*observed.problems, *past))

    async def _use_role(self, role: sql.Credentials) -> None:
        """End a role's password change, unless a reload has begun another one meanwhile."""
        if any(
            one.user == role.user and one.new_password == role.password for one in self.config.roles
        ):
            self.config = self._observer.config = self.config.with_role(role)
            await self._files(self._live.rewrite_password)

    async def _try_other_password(self) -> None:
        """Let the walreceiver try the other replication password, if the agent knows two: the
        agent's file and the role in the database do not change at the same moment."""
        now = time.monotonic()
        replication = self.config.replication
        if replication.other_password and now - self._password_tried_at >= OTHER_PASSWORD_AFTER:
            self._password_tried_at = now
            self.config = replace(self.config, replication=replication.swapped())
            with contextlib.suppress(Refused):
                await self._files(self._live.rewrite_password)

    def end_idle_readers(self, begun_before: float) -> None:
        self._idle_readers.end(begun_before)

    async def find_losses(self, effect: FindLosses, candidate: Upstream | None) -> LossesFound:
        return await switchover_losses.find_losses(self.config, effect, candidate)

    async def probe(self, host: str, port: int) -> Answer:
        return await probe(sql.Server(host, port), self.config.superuser)

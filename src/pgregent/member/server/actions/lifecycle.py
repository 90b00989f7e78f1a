"""Starts, stops and reconfigures the local server."""

import asyncio
import contextlib
import logging
import time
from collections.abc import Callable, Mapping
from dataclasses import replace
from pathlib import Path

from pgregent.common.periodic.runner import Runner
from pgregent.common.ports.postgres import FOLLOWED, OnExit, Upstream
from pgregent.common.utilities.asyncio_tasks import FileRunner
from pgregent.core.errors import Refused, Unavailable
from pgregent.core.events import SuspensionChanged
from pgregent.core.types.observation import Postgres
from pgregent.core.wal.divergence import diverged_at
from pgregent.member.server.archive.completeness import Archiving
from pgregent.member.server.conf import conf_files
from pgregent.member.server.conf.conf_files import RoleSettings
from pgregent.member.server.control import guard_kills, unmanaged
from pgregent.member.server.control.background import BackgroundTasks
from pgregent.member.server.control.hooks import AgentView, ServerHooks
from pgregent.member.server.control.live_config import LiveConfig
from pgregent.member.server.control.supervisor import Supervisor
from pgregent.member.server.control.walreceiver_tuning import WalreceiverTuning
from pgregent.member.server.datadir.preflight import current_custom_conf, without_parameters
from pgregent.member.server.datadir.replacement import Replacement
from pgregent.member.server.datadir.rewind import Rewinder
from pgregent.member.server.datadir.running_test import RunningTest
from pgregent.member.server.monitor.observer import Observer
from pgregent.member.server.monitor.stalled_replay import ReplayMonitor
from pgregent.member.server.process import upgraded_bin_dir
from pgregent.member.server.promotion import unlogged_sequences
from pgregent.member.server.promotion.segment_filling import SegmentFiller
from pgregent.member.server.server_config import Rehearsal, ServerConfig
from pgregent.member.server.slots import after_rewind
from pgregent.member.server.slots.manager import MemberSlots
from pgregent.member.server.standby.sealed_wal import SealedWal
from pgregent.member.server.storage.monitor import StorageMonitor
from pgregent.member.server.subscriptions.gaps import SubscriptionGaps
from pgregent.member.server.waiting_commits.stalls import StallReports
from pgregent.postgres.conf.validation import unknown_parameters
from pgregent.postgres.datadir import server_log
from pgregent.postgres.programs import scripts

log = logging.getLogger("pgregent")


class ServerLifecycle:
    """The base of the other actions, with the parts that they share."""

    def __init__(
        self,
        config: ServerConfig,
        agent: AgentView,
        hooks: ServerHooks,
        runner: Runner,
        lease: float = 5.0,
    ) -> None:
        self.config = config
        self._config_dir = config.config_dir
        self._agent = agent
        self._hooks = hooks
        self._runner = runner
        self._files = FileRunner("files")
        self._observer = Observer(config, runner)
        self._supervisor = Supervisor(
            self._config, self._observer, lease, self._use_start_config, on_kill=hooks.on_kill
        )
        self._live = LiveConfig(
            self._config,
            self.followed,
            self._observer,
            self._supervisor,
            self._files,
            runner=runner,
        )
        self._stall_reports = StallReports(
            self._observer.value_if_connected, self._supervisor.set_commits_settled, runner
        )
        self._wal = SealedWal(self._observer, self._files)
        self._filler = SegmentFiller()
        self._replay = ReplayMonitor(self._observer, runner)
        self._replacement = Replacement(self._files, hooks.on_set_aside, self.use_bin_dir)
        self.backup_test = RunningTest()
        self._rewinder = Rewinder(self._files)
        self._background = BackgroundTasks(self._observer, runner, self._files)
        self._archiving = Archiving(
            self._observer, runner, self._files, agent.awaits_former_archiver
        )
        self.storage = StorageMonitor(self._observer, hooks.restart_agent)
        self.tuning = WalreceiverTuning(self._observer, runner, self._live, agent.awaits_promotion)
        self._primary: Upstream | None = None
        """The primary, as of the last `keep_slots` call."""
        self.slots = MemberSlots(self._observer, self._files, runner)
        self.subscription_gaps = SubscriptionGaps(self._observer, runner, self._files)
        self._corrected_timeline = 1

    async def open(
        self, on_exit: OnExit, on_suspension: Callable[[SuspensionChanged], None] = lambda _: None
    ) -> None:
        self._supervisor.on_suspension = on_suspension
        self._supervisor.on_exit = on_exit
        await unmanaged.shut_down(self.config, self._hooks.on_kill)
        await self._supervisor.connect()
        if kill := await asyncio.to_thread(guard_kills.last_kill, self.config.state_dir):
            self._hooks.on_kill(*kill)

    @property
    def parts(self) -> tuple[Observer, LiveConfig, Supervisor]:
        """What a major upgrade shares with this server, in order to replace its version."""
        return self._observer, self._live, self._supervisor

    def processes(self) -> tuple[int | None, int | None]:
        guard = self._supervisor.guard
        return guard.pid if guard else None, self._observer.postmaster

    def version(self) -> int | None:
        """Return the last seen server_version_num (150004), or None."""
        return self._observer.version

    def _config(self) -> ServerConfig:
        return self.config

    def _use_start_config(self, config: ServerConfig) -> None:
        """Switch to the configuration that the server was, or is about to be, started with."""
        self.config = self._observer.config = config
        self._hooks.on_address(config.running_address)

    def followed(self) -> Upstream:
        if (found := self.config.upstream_cluster) is None:
            raise Unavailable("postgres", "the dynamic configuration has no standby_cluster key")
        any_host = self._background.no_primary
        return Upstream(
            name=FOLLOWED, host=found.host, port=found.port, slot=found.slot, any_host=any_host
        )

    def _root_upstream(self) -> Upstream | None:
        """Return the primary, even for a cascading standby; in a standby cluster, the upstream."""
        upstream = self._live.role.upstream
        if upstream is None or self.config.upstream_cluster:
            return upstream
        return self._primary or upstream

    def _publisher(self, upstream: Upstream) -> Upstream:
        """Return the primary with the logical slots; a standby cluster uses the upstream's."""
        return upstream if self.config.upstream_cluster is None else self.followed()

    async def start(
        self,
        label: str,
        names: str,
        upstream: Upstream | None,
        standby: bool,
        deadline: float | None,
        *,
        standbys: tuple[str, ...] = (),
    ) -> None:
        guard = await self._supervisor.connect()
        if (postmaster := await self._supervisor.stop_unguarded(guard)) is not None:
            # That server may have written or been promoted: the core must observe and decide again.
            raise Unavailable(
                "postgres",
                f"shut down a server that was started manually (process {postmaster}) "
                "outside the guard; use `pgregent restart` instead of pg_ctl",
            )
        await self.storage.require_for_start()
        await self._hooks.before_start(standby)
        if not standby:
            await self._supervisor.watchdog.require(guard, self.config.watchdog)
        custom = await current_custom_conf(self.config)
        config = replace(
            await self._with_hold(),
            config_dir=self._config_dir,
            running_address=None,
            custom_conf=custom,
        )
        self._use_start_config(config)
        self._live.commit_release.forbid()
        role = self._live.role = RoleSettings(
            label=label, names=names, upstream=upstream, standbys=standbys
        )
        self._live.open_to_clients = standby
        self._replay.reset()
        self._background.cancel_all()
        self._archiving.stop()
        await self._files(self._archiving.before_start, config, upstream)
        if upstream is not None:
            await after_rewind.install_copies(config, upstream, self._files)
            await self.slots.logical_copies.install(config, self._publisher(upstream))
        if not standby:
            await self._files(unlogged_sequences.repair_stopped, config.data_dir, config.major)
        raised = await self._files(conf_files.prepare_start, config, role, standby)
        mark = await self._files(server_log.mark, config, time.time())
        self._wal.before_start(streams=upstream is not None)
        await self._supervisor.start(
            guard,
            config,
            mark,
            deadline,
            standby=standby,
            sealed=standby and upstream is None,
            keep_waiting=self._assist_start,
        )
        if raised:
            # The server runs with its primary's higher values. Write the configured ones back, so
            # that PostgreSQL reports them as pending_restart.
            await self._files(conf_files.write_static, self.config)
            self._live.changed_at = time.time()
            await guard.signal("HUP")

    def _assist_start(self) -> bool:
        """Run the tasks that a starting server may need. Return False to stop waiting for it."""
        diverged = diverged_at(Postgres(divergence=self._background.divergence))
        if self._observer.starting_wal_end is not None or diverged:
            return False
        self._background.start_wal_end_search(self.config)
        self._background.check_for_removed_wal(self.config, self._live.role.upstream)
        return True

    async def stop(self, immediate: bool, hands_over: bool = False) -> None:
        guard = await self._supervisor.connect()
        self._background.cancel_all()
        self._archiving.stop()
        self._live.commit_release.forbid()
        if not immediate:
            await self._hold_wal_if_replaced()
        await self._supervisor.stop(guard, immediate, hands_over)
        if not immediate:
            await self.storage.record_shutdown()
            await self._archiving.finish_command(self.config)

    async def run_script(self, command: tuple[str, ...]) -> str:
        return await scripts.run_script(command, ends_with_agent=True)

    async def set_deadline(self, at: float | None, grace: float, slack: float = 0.0) -> None:
        await self._supervisor.set_deadline(at, grace, slack)

    async def suspend_at(self, at: float | None) -> bool:
        return await self._supervisor.suspend_at(at)

    def prepare_exit(self, report: Callable[[str], None]) -> None:
        if self._supervisor.exit_wait is None:
            self._supervisor.exit_wait = self._archiving.exit_wait(report)

    def may_have_unarchived_wal(self) -> bool:
        return self._supervisor.exit_wait is not None and self._archiving.may_have_unarchived_wal

    async def complete_archive(self, has_successor: bool) -> None:
        if (wait := self._supervisor.exit_wait) is not None:
            await self._supervisor.connect()  # The archiver may still be finishing a file.
            await self._hold_wal_if_replaced()
            await self._archiving.complete(self.config, wait, has_successor)

    async def quit(self) -> None:
        self._supervisor.closing = True
        await (await self._supervisor.connect()).quit()
        await self.close()

    async def close(self) -> None:
        await self._live.commit_release.close()
        self._supervisor.closing = True
        if self.storage.is_covered and (guard := self._supervisor.guard) is not None:
            # The next agent would find neither this guard nor its server.
            log.error(
                "a disk was mounted over %s: stopping the server whose files it hides; these may "
                "have newer data than the disk",
                self.config.data_dir,
            )
            with contextlib.suppress(Refused, Unavailable):
                await self._supervisor.kill(guard)
                self._hooks.on_kill("a disk was mounted over the data directory", None)
                await guard.quit()
        self._cancel_tasks()
        await self._archiving.finish_command(self.config)
        await self._observer.close()
        await self.slots.logical_copies.close()
        await self._replacement.close()
        await self._supervisor.close()

    def _cancel_tasks(self) -> None:
        self._background.cancel_all()
        self._stall_reports.cancel()
        self._archiving.stop()
        self._replay.reset()
        self.storage.close()
        self.tuning.cancel()

    async def reconfigure(self, config: ServerConfig) -> None:
        """Adopt the reloadable parts of `config`, and reload. Raises Refused, Unavailable."""
        holds_wal = await self._hooks.must_hold_wal(self.config.with_reloadable(config))
        self.config = self.config.with_reloadable(config)
        await self.hold_wal(holds_wal)

    async def hold_wal(self, holds_wal: bool) -> None:
        """Set `ServerConfig.holds_wal`, and reload. Raises Refused, Unavailable."""
        self.config = self._observer.config = replace(self.config, holds_wal=holds_wal)
        await self.reload()

    async def _hold_wal_if_replaced(self) -> None:
        """Stop a replaced primary from archiving. It stops at once, and its shutdown would archive
        its last WAL."""
        if not self.config.holds_wal and self._agent.holds_as_replaced(self.config):
            with contextlib.suppress(Refused, Unavailable):
                await self.hold_wal(True)

    def use_rehearsal(self, rehearsal: Rehearsal | None) -> None:
        """Set `ServerConfig.rehearsal` for the next start or `reload`."""
        self.config = self._observer.config = replace(self.config, rehearsal=rehearsal)

    async def reload(self) -> None:
        """Give a running server the present configuration. Raises Refused, Unavailable."""
        if self._observer.postmaster is not None:
            await self._live.apply()

    async def _with_hold(self) -> ServerConfig:
        """Return the configuration for a start. A reload may change it during the check."""
        while True:
            parameters = self.config.parameters
            holds_wal = await self._hooks.must_hold_wal(self.config)
            if self.config.parameters == parameters:
                return replace(self.config, holds_wal=holds_wal)

    async def pending_restart(self) -> Mapping[str, tuple[str, str]]:
        """Return (running value, value in the files) for each parameter that needs a restart."""
        return await self._live.pending_restart()

    async def _apply_role(self, role: RoleSettings, **options: bool) -> None:
        """Write and reload the role's settings. `options` are those of `conf_files.write_role`."""
        self._live.commit_release.forbid()
        self._live.role = role
        self.tuning.reset()
        self._background.cancel_upstream_tasks()
        if role.upstream is not None:
            self._observer.expect_wal()
            self._wal.checked = False
        await self._files(conf_files.write_role, self.config, role, **options)
        await self._supervisor.reload()

    async def use_bin_dir(self, bin_dir: Path) -> None:
        """Use other programs from the next start on, also under later agents. Raises Refused."""
        unknown = await self._unknown_to(bin_dir)
        configured = self.config.configured_bin_dir
        data_dir = self.config.data_dir
        await self._files(upgraded_bin_dir.save, configured, data_dir, bin_dir)
        self._switch_programs(bin_dir, unknown)

    async def _unknown_to(self, bin_dir: Path) -> Mapping[str, str]:
        unknown = await unknown_parameters(self.config.with_bin_dir(bin_dir))
        for name in sorted(unknown):
            log.warning("postgresql.parameters.%s: no effect: unknown to %s", name, bin_dir)
        return unknown

    def _switch_programs(self, bin_dir: Path, unknown: Mapping[str, str]) -> None:
        config = without_parameters(self.config.with_bin_dir(bin_dir), unknown)
        self.config = self._observer.config = config

"""Connects an agent's loop to its server, the DCS, its peers and its configuration."""

# ruff: noqa: PLW0108

import asyncio
import os
from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from functools import partial

from pgregent.common.adapters import dns
from pgregent.common.adapters.clock import BoottimeClock
from pgregent.common.adapters.peers.channel import PeerChannel
from pgregent.common.adapters.peers.introductions import Introducer
from pgregent.common.client.client import Client
from pgregent.common.messages.status import ProcessIds
from pgregent.common.periodic.runner import Runner
from pgregent.common.periodic.work import WorkPlan
from pgregent.common.ports import dcs as port
from pgregent.common.ports.peers import Introduction
from pgregent.core.events import Event, ReadersDiverted, Restart, RestartAgent
from pgregent.core.fitness.collations import has_other_libraries
from pgregent.core.state import State
from pgregent.core.synchronous.site_problems import settings_refusal
from pgregent.core.types.observation import PgState, Problem
from pgregent.daemon.apply_config import RunningMember
from pgregent.daemon.start_checks import check_scope_unused
from pgregent.member.agent import event_log
from pgregent.member.agent.archive_duty import awaits_former_archiver
from pgregent.member.agent.authentication import build_access
from pgregent.member.agent.callbacks import Callbacks
from pgregent.member.agent.certificates import watch_certificates
from pgregent.member.agent.dcs_servers import dcs_survey
from pgregent.member.agent.dynamic_config import DynamicConfig
from pgregent.member.agent.key_agreement import KeyAgreement
from pgregent.member.agent.loop import Agent
from pgregent.member.agent.open_dcs import keep_etcd_compact, keys
from pgregent.member.agent.reload import Reload
from pgregent.member.agent.saved_key import open_keyring
from pgregent.member.agent.settings import build_settings
from pgregent.member.agent.state_file import StateFile
from pgregent.member.api.node import Node
from pgregent.member.api.route_stream import RouteStream
from pgregent.member.api.signed import passwords
from pgregent.member.api.signed.wal import fetch_wal
from pgregent.member.api.status import own_status
from pgregent.member.api.tls import client_context, server_context
from pgregent.member.config.dynamic import Dcs
from pgregent.member.config.load import Loaded
from pgregent.member.config.public_texts import PublicTexts, secrets_of, with_masked_sentences
from pgregent.member.config.schema import AgentConfig
from pgregent.member.config.shown_values import as_given
from pgregent.member.history.decisions.changes import changes, file_changes
from pgregent.member.loss_reports.sharing import SharedIncidents
from pgregent.member.server.control.hooks import ServerHooks
from pgregent.member.server.local_server import LocalServer
from pgregent.member.server.server_config import ServerConfig
from pgregent.member.stalls.recorder import StallRecorder
from pgregent.operations.backups.ownership.cluster_keys import ClusterKeys
from pgregent.operations.backups.ownership.guard import ArchiveGuard
from pgregent.operations.backups.restore import cut_over
from pgregent.operations.backups.saved_config import BackupConfig
from pgregent.operations.standby_cluster.isolation import Isolation
from pgregent.operations.standby_cluster.replacement.notices import ReplacementNotices
from pgregent.operations.standby_cluster.switch.problems import switch_problems
from pgregent.operations.upgrade.fetch_catalogs import fetch_bundle
from pgregent.operations.upgrade.steps.upgrader import Upgrader
from pgregent.postgres.connections.sql import Server
from pgregent.postgres.instance import Instance


@dataclass(frozen=True, slots=True, kw_only=True)
class Start:
    """What an agent has read and opened before its loop runs."""

    config: AgentConfig
    dynamic_config: DynamicConfig
    state: State
    store: StateFile
    server_config: ServerConfig
    dcs: port.Dcs
    on_address: Callable[[Server | None], None]
    load_config: Callable[[], Loaded]
    check_dynamic: Callable[[Dcs, Dcs], Awaitable[None]]
    """It gets a new and the current dynamic configuration."""


class ConnectedAgent:
    """The parts without which the loop cannot run. They refer to each other, so a lambda stands for
    a part that is constructed later."""

    def __init__(self, start: Start, clock: BoottimeClock, stalls: StallRecorder) -> None:
        config = start.config
        state_dir = start.server_config.state_dir
        self.start = start
        self.stalls = stalls
        self.runner = Runner()
        self._texts = PublicTexts()
        self._texts.learn(secrets_of(config, start.dynamic_config.current))
        self.events = event_log.EventLog(state_dir / event_log.FILE, config.name, clock.epoch)
        self.events.recall(start.state, start.server_config.data_dir)
        self.key = open_keyring(config, state_dir, start.load_config)
        self.tls = client_context(config.restapi, config.ctl)
        self.key_agreement = KeyAgreement(self.key, state_dir, start.state, self.tls)
        self.client = Client(self.key, self.tls)
        self._build_server()
        self._build_loop(clock)
        self._follow_configuration()
        self.replacements: ReplacementNotices = ReplacementNotices(
            self.node, state_dir, self.key, self.tls, lambda: self.dynamic_config.current
        )
        self.incidents: SharedIncidents = SharedIncidents(self.node, state_dir, self.key, self.tls)
        cluster_keys = ClusterKeys(dcs=start.dcs, namespace=config.namespace, scope=config.scope)
        self.archive_guard: ArchiveGuard = ArchiveGuard(self.node, self.server, cluster_keys)
        self.isolation: Isolation = Isolation(self.node, self.server, self.agent.post)

    def _build_server(self) -> None:
        start = self.start
        hooks = ServerHooks(
            on_address=start.on_address,
            on_set_aside=self.events.set_aside,
            on_kill=partial(self.events.note_kill, start.state),
            before_start=self._before_start,
            must_hold_wal=lambda wanted: self.archive_guard.must_hold(wanted),
            fetch_wal=partial(fetch_wal, self.client),
            cut_over=cut_over.set_aside,
            restored_bin_dir=cut_over.restored_bin_dir,
            request_restart=lambda why: _restart_standby(self.agent, why),
            restart_agent=lambda: self.agent.post(RestartAgent()),
            find_password_obstacle=lambda user, new: passwords.find_obstacle(
                self.node, self.client, user, new
            ),
        )
        lease = start.config.pgregent.lease
        self.server = LocalServer(start.server_config, _AgentView(self), hooks, self.runner, lease)
        self.upgrader = Upgrader(self.server, partial(fetch_bundle, self.client))

    async def _before_start(self, standby: bool) -> None:
        await self.backup_config.before_start(standby)
        await self.isolation.before_start()

    def _build_loop(self, clock: BoottimeClock) -> None:
        start = self.start
        config = start.config
        self.channel = PeerChannel(
            config.name, self.key, lambda event: self.agent.on_peer(event), tls=self.tls
        )
        introduction = Introduction(member=config.name, api_url=start.state.settings.api_url)
        self.introducer = Introducer(introduction, self.key, self.tls)
        self.agent: Agent = Agent(
            start.state,
            upgrades=self.upgrader,
            store=start.store,
            server=self.server,
            dcs=start.dcs,
            keys=keys(config),
            clock=clock,
            announce=self.events.announce,
            after_step=self._after_step,
            check_unused=partial(check_scope_unused, config, start.dcs),
            peers=self.channel,
            introducer=self.introducer,
            on_heartbeat=lambda record: self.gates.on_heartbeat(record),
            stalls=self.stalls,
            without_secrets=partial(with_masked_sentences, mask=self._texts.mask),
        )
        self.agent.set_configured_peers(
            {n: (a.host, a.port) for n, a in config.pgregent.peers.items() if n != config.name}
        )
        self.node: Node = Node(
            state=start.state,
            scope=config.scope,
            processes=self._processes,
            clock=clock.now,
            server_version=self.server.version,
            slots=lambda: self.server.slots.kept,
            texts=self._texts,
            upgrade_step=lambda: self.upgrader.step,
            dcs_survey=dcs_survey(config, start.dcs),
            gates=lambda: self.gates.gates,
            own_notice=lambda: self.replacements.own_notice(),
            stalls=self.stalls,
            history=self.events.totals,
        )
        self.gates: RouteStream = RouteStream(
            self.node, partial(self.agent.post, ReadersDiverted())
        )

    def _follow_configuration(self) -> None:
        """Apply the configuration now, and prepare to apply each change of it."""
        start = self.start
        config = start.config

        def why_unsuitable(new: Dcs) -> str:
            return settings_refusal(start.state, build_settings(self.reload.config, new))

        self.dynamic_config: DynamicConfig = start.dynamic_config.for_running_agent(
            lambda new: start.check_dynamic(new, self.dynamic_config.current),
            why_unsuitable=why_unsuitable,
            on_saved=lambda: self.backup_config.save(),
            on_stored=lambda before, after, version: self.events.note_changes(
                start.state, changes(before, after), version
            ),
        )
        peers = [address.host for address in config.pgregent.peers.values()]
        self.access = build_access(config, self.agent, self.key, peers)
        self.port_tls = server_context(config.restapi)
        self.callbacks = Callbacks(
            start.state, config.scope, config.postgresql.callbacks, self.runner
        )
        contexts = (self.port_tls, self.tls)
        member = RunningMember(
            self.node, self.access, self.key, contexts, self.server, self.callbacks
        )
        member.apply(config, self.dynamic_config.current)
        self.reload: Reload = Reload(
            config, self.dynamic_config.current, start.load_config, member, self._note_reload
        )
        self.backup_config: BackupConfig = BackupConfig(
            self.dynamic_config, self.server, start.state, self.reload.apply_dynamic
        )

    def _note_reload(self, before: AgentConfig, after: AgentConfig) -> None:
        found = file_changes(as_given(before), as_given(after))
        self.events.note_changes(self.start.state, found, None)

    def _processes(self) -> ProcessIds:
        guard, postmaster = self.server.processes()
        return ProcessIds(agent=os.getpid(), guard=guard, postmaster=postmaster)

    def _after_step(self, state: State, event: Event) -> None:
        self.events.observe(state, event)
        if self.node.operations.note_step(state, event):
            # Making the status records the outcome. The step's effects must not wait for that.
            asyncio.get_running_loop().call_soon(own_status, self.node)

    def start_work(self) -> None:
        """Start the background work of these parts."""
        runner = self.runner
        config = self.start.config
        state = self.start.state
        self.dynamic_config.start(
            runner, self.reload.apply_dynamic, is_dcs_down=lambda: not state.dcs.ok
        )
        runner.keep_running(
            "running the callbacks", partial(self.callbacks.run, self.agent.unsettled)
        )
        self.reload.start(runner, is_server_down=lambda: not state.running)
        for part in (self.gates, self.archive_guard, self.backup_config, self.stalls):
            part.start(runner)
        self.isolation.start(runner)
        self.key_agreement.start(runner)
        self.replacements.start(runner)
        self.incidents.start(runner)

        async def prefetch() -> None:
            dns.prefetch(self.access.members())

        plan = WorkPlan(name="looking up the members' names", interval=dns.PREFETCH_EVERY_S)
        runner.repeat(plan, prefetch)
        watch_certificates(runner, config, self.server, self.node)
        if config.etcd3 and config.etcd3.compact:
            keep_etcd_compact(runner, config.etcd3)


class _AgentView:
    """Implements `hooks.AgentView`, which documents the methods."""

    def __init__(self, parts: ConnectedAgent) -> None:
        self._parts = parts
        self._state = parts.start.state

    def problems(self) -> tuple[Problem, ...]:
        parts = self._parts
        return (
            *parts.replacements.problems,
            *parts.archive_guard.problems,
            *parts.isolation.problems,
            *parts.incidents.problems,
            *switch_problems(self._state, parts.dynamic_config.current),
        )

    def awaits_promotion(self) -> bool:
        if (register := self._state.register) is None or register.is_standby_cluster:
            return False
        elected = self._state.recent_record(register.primary.name)
        return elected is not None and elected.state is PgState.STANDBY

    def awaits_former_archiver(self) -> bool:
        return awaits_former_archiver(self._state)

    def has_other_libraries(self) -> bool:
        return has_other_libraries(self._state)

    def holds_as_replaced(self, instance: Instance) -> bool:
        return self._parts.archive_guard.holds_as_replaced(instance)


def _restart_standby(agent: Agent, why: str) -> None:
    """Restart a standby's PostgreSQL, unless the cluster is paused or it has become the primary."""
    if not agent.state.settings.paused and not agent.state.is_primary:
        agent.post(Restart(why))

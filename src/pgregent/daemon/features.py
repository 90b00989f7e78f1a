"""Builds the features of an agent on its connected parts, with their routes and their work."""

import asyncio
import importlib
from collections.abc import Collection
from functools import partial

from aiohttp import web

from pgregent.common.messages import signing
from pgregent.daemon.connected_agent import ConnectedAgent
from pgregent.member.agent.open_dcs import keys
from pgregent.member.agent.patroni_keys.failover_key import FailoverKey
from pgregent.member.agent.patroni_keys.writer import patroni_key_writer
from pgregent.member.agent.unapplied import check_change
from pgregent.member.api import before_stop, cluster, configuration, stalls, status
from pgregent.member.api import server as rest
from pgregent.member.api.events import Events
from pgregent.member.api.restart import RestartService
from pgregent.member.api.signed import drill, key_proof, passwords, storage, wal
from pgregent.member.api.signed.config import SignedConfig
from pgregent.member.api.signed.on_demand import routes_on_demand
from pgregent.member.api.signed.operations import SignedOperations
from pgregent.member.api.signed.promotion import SignedPromotion
from pgregent.member.api.switchover import SwitchoverService, forward_switchover
from pgregent.member.loss_reports import sharing
from pgregent.member.server.local_server import LocalServer
from pgregent.member.warmup.cache.endpoints import CacheEndpoints
from pgregent.member.warmup.cache.service import CacheWarmer
from pgregent.operations.backups.endpoints import SignedBackup
from pgregent.operations.backups.ownership import endpoints as ownership
from pgregent.operations.backups.schedule import BackupScheduler
from pgregent.operations.backups.service import BackupService
from pgregent.operations.backups.watch import BackupWatch
from pgregent.operations.comparison import endpoints as comparison
from pgregent.operations.comparison.member import DescribedMember
from pgregent.operations.doctor import endpoints as doctor
from pgregent.operations.doctor.dcs_health import DcsHealth
from pgregent.operations.doctor.member import ExaminedMember
from pgregent.operations.doctor.regular import RegularChecks
from pgregent.operations.report.endpoints import SignedReport
from pgregent.operations.standby_cluster import isolation, readiness_request
from pgregent.operations.standby_cluster.readiness_facts import UpstreamReader
from pgregent.operations.standby_cluster.replacement import notices
from pgregent.operations.web_page import doctor_report
from pgregent.operations.web_page.manual import Manual
from pgregent.operations.web_page.site import Site
from pgregent.postgres.queries.running_work import find_running_work
from pgregent.postgres.queries.unlogged import find_unlogged_tables
from pgregent.setup.hosts.proxy_choice import what_is_open
lazy from pgregent.operations.backups.restore.endpoints import SignedRestore
lazy from pgregent.operations.standby_cluster.switch.endpoints import SignedSwitch
lazy from pgregent.operations.upgrade.endpoints import SignedUpgrade


class Features:
    """What operators use, and what watches the cluster. The loop calls none of it."""

    def __init__(self, parts: ConnectedAgent) -> None:
        self._parts = parts
        config = parts.start.config
        dcs = parts.start.dcs
        node = parts.node
        server = parts.server
        post = parts.agent.post
        self.patroni_keys = patroni_key_writer(dcs, keys(config), node)
        flush = self.patroni_keys.flush if self.patroni_keys else None
        announce = parts.events.announce
        self._restarts = RestartService(
            node=node,
            post=post,
            check_return=self._check_return,
            flush_keys=flush,
            announce=announce,
        )
        self._failover = FailoverKey(
            dcs, f"{config.dcs_path}/failover", node, post=post, announce=announce
        )
        self._warmer = CacheWarmer(
            node,
            lambda: server.config,
            lambda: parts.dynamic_config.current.warmup,
            parts.client,
            parts.runner,
        )
        self._watch = BackupWatch(server, node, is_playground=config.local is not None)
        backups = BackupService(node, server, parts.client, parts.archive_guard)
        self._backup_jobs = SignedBackup(backups, parts.key)
        self._site = Site(node, Events(node, parts.events, parts.tls), parts.client)
        self._promotion = SignedPromotion(node, parts.key, server, post)
        self._described = DescribedMember(
            server=server, reload=parts.reload, key=parts.key, load_config=parts.start.load_config
        )
        self._upstream = UpstreamReader(self._described)
        self._examined = ExaminedMember(
            what_is_open=what_is_open,
            agent=parts.agent,
            node=node,
            server=server,
            runner=parts.runner,
            access=parts.access,
            key_agreement=parts.key_agreement,
            backups=self._watch,
            config_at_start=config,
            dcs_health=DcsHealth(config, dcs),
            reload=parts.reload,
            dynamic_config=parts.dynamic_config,
            load_config=parts.start.load_config,
            described=self._described,
            upstream=self._upstream,
        )

    async def _check_return(self, accepted: Collection[str]) -> None:
        await asyncio.to_thread(importlib.import_module, "pgregent.operations.rolling.member_check")
        from pgregent.operations.rolling.member_check import require_return

        parts = self._parts
        name = parts.node.state.me.name
        probe = self._examined.probe_restart
        await require_return(
            name, probe, parts.node.agents, parts.key, parts.tls, accepted=accepted
        )

    def routes(self) -> list[web.RouteDef]:
        """Build the endpoints, and return all routes except the peer channel's. Call this once.
        docs/openapi.yaml lists them."""
        parts = self._parts
        node = parts.node
        key = parts.key
        server = parts.server
        reload = parts.reload
        post = parts.agent.post
        cache = CacheEndpoints(node.state, self._warmer, parts.client)
        switchovers = SwitchoverService(
            node,
            post,
            partial(forward_switchover, parts.client),
            self._failover,
            cache.wait_for_candidates,
            cache.warm_standby,
        )
        check = partial(check_change, reload, parts.dynamic_config, server, node.state)
        config = SignedConfig(
            key, parts.dynamic_config, reload.reload_file, reload.wait_for_pending_restart, check
        )
        return [
            *status.routes(node, node.processes),
            *rest.routes(node),
            *stalls.routes(node),
            *cluster.routes(node, parts.tls),
            *configuration.routes(parts.dynamic_config, parts.access),
            *configuration.reload_routes(reload.request),
            *self._restarts.routes(),
            *switchovers.routes(),
            *SignedOperations(node, key, post, self._restarts, switchovers).routes(),
            *config.routes(),
            *key_proof.routes(key, node.state.me.name),
            *wal.routes(key, server.read_wal),
            *storage.routes(node, key, server.storage),
            *before_stop.routes(
                node.state,
                key,
                find_tables=lambda: find_unlogged_tables(server.config),
                find_work=lambda: find_running_work(server.config),
            ),
            *passwords.routes(key, partial(_configured_passwords, server)),
            *self._backup_jobs.routes(),
            *ownership.routes(node, key, parts.archive_guard),
            *self._promotion.routes(),
            *notices.routes(key, parts.replacements),
            *isolation.routes(key, parts.isolation),
            *sharing.routes(key, parts.incidents),
            *parts.gates.routes(),
            *cache.routes(),
            *self._site.routes(),
            *Manual().routes(),
            *doctor_report.routes(node, key, parts.tls),
            *comparison.routes(key, self._described),
            *readiness_request.routes(key, node, self._upstream),
            *doctor.routes(key, self._examined),
            *SignedReport(key, lambda: reload.config, parts.start.load_config).routes(),
            *drill.routes(node, key, node.processes),
            *self._routes_of_rare_operations(),
        ]

    def _routes_of_rare_operations(self) -> list[web.RouteDef]:
        parts = self._parts
        node = parts.node
        key = parts.key
        server = parts.server
        post = parts.agent.post
        upgrade = routes_on_demand(
            "pgregent.operations.upgrade.endpoints",
            lambda: SignedUpgrade(node, key, server, parts.upgrader, post).routes(),
            signing.UPGRADE,
            signing.UPGRADE_CHECK,
            signing.UPGRADE_FILES,
            signing.BIN_DIR,
        )
        restore = routes_on_demand(
            "pgregent.operations.backups.restore.endpoints",
            lambda: SignedRestore(node, key, server, post).routes(),
            signing.RESTORE,
        )
        switch = routes_on_demand(
            "pgregent.operations.standby_cluster.switch.endpoints",
            lambda: SignedSwitch(
                node=node,
                key=key,
                server=server,
                gates=lambda: parts.gates.gates,
                check_owner=parts.archive_guard.why_foreign,
            ).routes(),
            signing.SWITCH_CLUSTER,
        )
        return [*upgrade, *restore, *switch]

    def start_work(self) -> None:
        """Start the features' background work."""
        parts = self._parts
        runner = parts.runner
        node = parts.node
        server = parts.server
        scheduler = BackupScheduler(
            node, server, self._backup_jobs, lambda: parts.reload.config.pgregent.backup
        )
        for part in (
            self._restarts,
            self._failover,
            self._site,
            self._promotion,
            self._watch,
            scheduler,
        ):
            part.start(runner)
        RegularChecks(runner, self._examined, node, parts.key, parts.tls).start()
        self._warmer.start()


def _configured_passwords(server: LocalServer) -> dict[str, str]:
    return {role.user: role.new_password or role.password for role in server.config.roles}

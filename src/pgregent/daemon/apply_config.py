"""Applies a reloaded configuration to the parts of the running agent.

A reload may switch the log to JSON. That library is imported now, and not then on the loop.
"""

from dataclasses import dataclass, replace
from functools import partial

import pythonjsonlogger.json  # noqa: F401  # pyright: ignore[reportUnusedImport]

from pgregent.common.adapters.peers.keys import derive_keys
from pgregent.common.adapters.tls_reload import RenewingContext
from pgregent.common.ports.keyring import Keyring
from pgregent.core.retries import reset_pauses
from pgregent.daemon.start_checks import drop_unknown_parameters
from pgregent.member.agent.callbacks import Callbacks
from pgregent.member.agent.log import configure_log
from pgregent.member.agent.reload import Pending, Reconfigure
from pgregent.member.agent.settings import build_server_config, build_settings, load_custom_conf
from pgregent.member.api.access import Access
from pgregent.member.api.node import Node
from pgregent.member.config.downtime import hold_seconds
from pgregent.member.config.dynamic import Dcs
from pgregent.member.config.parse_thread import run_in_parse_thread
from pgregent.member.config.public_texts import public_changes, secrets_of
from pgregent.member.config.schema import AgentConfig, RestApi
from pgregent.member.config.sections.base import needs_restart
from pgregent.member.server.datadir.preflight import check_configuration, check_files
from pgregent.member.server.local_server import LocalServer

_RELOADABLE_REST_KEYS = [
    name for name, info in RestApi.model_fields.items() if not needs_restart(info)
]
"""The keys of `restapi` that a reload changes. The others keep the values that the REST port was
opened with."""


@dataclass(slots=True)
class RunningMember:
    """Implements reload.Member. The core uses new settings from its next event on."""

    node: Node
    access: Access
    key: Keyring
    tls: tuple[RenewingContext | None, ...]
    server: LocalServer
    callbacks: Callbacks
    _applied: AgentConfig | None = None

    def apply(self, config: AgentConfig, dynamic: Dcs) -> None:
        """Apply these configurations. Raises Refused, and keeps the old ones, if a certificate or
        the log file cannot be used."""
        if config is not self._applied:
            # Only after a reload of the file: an invalid certificate must not block a pause.
            for tls in filter(None, self.tls):
                tls.renew()
        configure_log(config.log)
        self._applied = config
        old = self.node.state.settings
        self.node.state.settings = replace(
            build_settings(config, dynamic),
            name=old.name,
            host=old.host,
            port=old.port,
            api_url=old.api_url,
        )
        reset_pauses(self.node.state)
        self.node.state.scripts.pre_promote_retry = None
        self.key.renew(derive_keys(config.secrets))
        self.node.synchronous_mode = dynamic.synchronous_mode
        self.node.maximum_lag = dynamic.maximum_lag_on_failover
        self.node.ttl = dynamic.ttl
        self.node.hold_timeout = hold_seconds(config.pgregent, dynamic)
        self.node.tags = config.tags.all
        self.node.proxy = str(config.postgresql.proxy_address or "")
        self.node.drill = config.pgregent.drill
        self.node.has_own_hba = bool(config.postgresql.pg_hba)
        self.node.ignored_kinds = config.pgregent.doctor.ignore
        changed = {key: getattr(config.restapi, key) for key in _RELOADABLE_REST_KEYS}
        self.access.rest = self.access.rest.model_copy(update=changed)

    def withdraw_promotion(self) -> None:
        state = self.node.state
        state.settings = replace(state.settings, promotes=False)

    async def prepare(self, config: AgentConfig, dynamic: Dcs, *, files: bool) -> Reconfigure:
        server = self.server
        self.node.texts.learn(await run_in_parse_thread(secrets_of, config, dynamic))
        custom = load_custom_conf(config) if files else server.config.custom_conf
        changed = await drop_unknown_parameters(
            build_server_config(config, dynamic, server.config.bin_dir, custom)
        )
        await check_configuration(changed, server.config)
        # Some keys keep their old values until the agent restarts: check the mix that will be used.
        await check_files(server.config.with_reloadable(changed))
        reconfigure = partial(server.reconfigure, changed)
        if files:
            self.callbacks.forget_failures()
        return partial(self.callbacks.reload, config.postgresql.callbacks, reconfigure)

    async def pending_restart(self) -> Pending:
        pending = await self.server.pending_restart()
        self.node.pending_restart = public_changes(pending)
        self.node.pending_since = self.node.state.process.started_at
        return pending

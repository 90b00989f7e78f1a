"""Gives a configuration that was read again to the parts of the running agent."""

from collections.abc import Callable, Mapping
from dataclasses import dataclass, replace

from pgregent.adapters.tls_reload import RenewingContext
from pgregent.agent.log import configure_log
from pgregent.api.access import Access
from pgregent.api.node import Node
from pgregent.config.dynamic import Dcs
from pgregent.config.schema import AgentConfig, RestApi
from pgregent.config.sections.base import waits_for_restart
from pgregent.core.state import State
from pgregent.core.types import Settings

_REST = [name for name, info in RestApi.model_fields.items() if not waits_for_restart(info)]
"""The keys of `restapi` that a reload changes. The others keep the values that the REST port was
opened with."""


@dataclass(slots=True)
class Taking:
    """The parts of the agent that a reload changes. The core uses new settings from its next event
    on."""

    state: State
    node: Node
    access: Access
    settings: Callable[[AgentConfig, Dcs], Settings]
    server_tls: RenewingContext | None
    client_tls: RenewingContext | None
    renew_key: Callable[[AgentConfig], None]
    _taken: AgentConfig | None = None

    def take(self, config: AgentConfig, dynamic: Dcs) -> None:
        """Use these configurations from now on. Raises Refused, and keeps the old ones, for a
        certificate or log that cannot be used."""
        if config is not self._taken:
            # Only a reload of the file: a bad certificate must not hold up a pause of the cluster.
            for tls in filter(None, (self.server_tls, self.client_tls)):
                tls.renew()
        configure_log(config.log)
        self._taken = config
        old = self.state.settings
        self.state.settings = replace(
            self.settings(config, dynamic),
            name=old.name,
            host=old.host,
            port=old.port,
            api_url=old.api_url,
        )
        self.renew_key(config)
        self.node.synchronous_mode = dynamic.synchronous_mode
        self.node.maximum_lag = dynamic.maximum_lag_on_failover
        self.node.ttl = dynamic.ttl
        self.node.tags = config.tags.all
        self.node.proxy = str(config.postgresql.proxy_address or "")
        self.node.drill = config.pgregent.drill
        changed = {key: getattr(config.restapi, key) for key in _REST}
        self.access.rest = self.access.rest.model_copy(update=changed)

    def pending(self, found: Mapping[str, tuple[str, str]]) -> None:
        """Note which parameters wait for a restart of PostgreSQL."""
        self.node.pending_restart = found
        self.node.pending_since = self.state.server_started_at

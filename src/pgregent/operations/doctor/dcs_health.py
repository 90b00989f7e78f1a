"""Asks the DCS's servers about their health, whichever product they are."""

import asyncio
from collections.abc import Awaitable, Callable
from functools import partial

from pgregent.common.ports.dcs import Dcs
from pgregent.common.ports.health import DcsFacts
from pgregent.member.agent.open_dcs import (
    consul_options,
    etcd_servers,
    kubernetes_options,
    zookeeper_options,
)
from pgregent.member.config.schema import AgentConfig

_Ask = Callable[[], Awaitable[DcsFacts]]


class DcsHealth:
    """Keeps the TLS context and etcd's token from one question to the next: both are costly.
    `dcs` is the agent's client, which may have learned further servers."""

    def __init__(self, config: AgentConfig, dcs: Dcs | None = None) -> None:
        self._config = config
        self._dcs = dcs
        self._ask: _Ask | None = None

    async def ask(self) -> DcsFacts:
        """Return the DCS's health. Raises Refused if a certificate cannot be read."""
        if self._config.local is not None:
            return DcsFacts("local")
        self._ask = self._ask or await asyncio.to_thread(_prepare, self._config, self._dcs)
        return await self._ask()


def _prepare(config: AgentConfig, dcs: Dcs | None) -> _Ask:
    """Return the function that asks for the DCS's health. Blocks on imports and certificates."""
    if config.zookeeper is not None:
        from pgregent.common.adapters.dcs.zookeeper import health as zookeeper

        return partial(zookeeper.health, zookeeper_options(config.zookeeper))
    if config.etcd3 is not None:
        from pgregent.common.adapters.dcs.etcd import health as etcd
        from pgregent.common.adapters.dcs.etcd.connection import SharedToken

        return partial(etcd.health, etcd_servers(config.etcd3, dcs), SharedToken())
    if config.consul is not None:
        from pgregent.common.adapters.dcs.consul import health as consul

        return partial(consul.health, consul_options(config.consul), config.dcs_path)
    from pgregent.common.adapters.dcs.health import examine
    from pgregent.common.adapters.dcs.kubernetes.connection import Link

    assert config.kubernetes is not None
    options = kubernetes_options(config.kubernetes)
    return lambda: examine("kubernetes", Link(url=options.url, options=options, scope=config.scope))

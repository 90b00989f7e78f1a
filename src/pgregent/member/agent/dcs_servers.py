"""Asks the DCS's servers which of them serve, for the forecasts."""

import asyncio
from collections.abc import Awaitable, Callable
from functools import partial

from pgregent.common.ports.dcs import Dcs
from pgregent.common.ports.time_limits import time_limit
from pgregent.core.errors import Refused, Unavailable
from pgregent.core.reports.dcs_majority import Ensemble
from pgregent.member.agent.open_dcs import consul_options, etcd_servers, zookeeper_options
from pgregent.member.api.dcs_survey import DcsSurvey
from pgregent.member.config.schema import AgentConfig

SURVEY_S = 5.0
"""The time limit of a survey. A server that hangs is given up sooner."""

Ask = Callable[[], Awaitable[Ensemble]]


def dcs_survey(config: AgentConfig, dcs: Dcs | None = None) -> DcsSurvey:
    """Return the survey for this configuration, and the servers that its client `dcs` has learned.
    Kubernetes tells nothing about its servers."""
    if config.local is not None:
        return DcsSurvey()
    configured = Ensemble.unchecked(config.dcs_hosts)
    if config.consul is None and config.etcd3 is None and len(configured.servers) < 2:
        return DcsSurvey(configured)
    ask: Ask | None = None

    async def ask_in_time() -> Ensemble:
        nonlocal ask
        try:
            async with asyncio.timeout(time_limit(SURVEY_S)):
                ask = ask or await asyncio.to_thread(_prepare, config, dcs)
                return await ask()
        except OSError, Refused, Unavailable:
            return configured

    return DcsSurvey(configured, ask_in_time)


def _prepare(config: AgentConfig, dcs: Dcs | None) -> Ask:
    """Return the function that surveys the DCS's servers. Blocks on imports. Raises Refused."""
    if config.zookeeper is not None:
        from pgregent.common.adapters.dcs.zookeeper import health as zookeeper

        return partial(zookeeper.survey, zookeeper_options(config.zookeeper))
    if config.etcd3 is not None:
        from pgregent.common.adapters.dcs.etcd import health as etcd
        from pgregent.common.adapters.dcs.etcd.connection import SharedToken

        return partial(etcd.survey, etcd_servers(config.etcd3, dcs), SharedToken())
    from pgregent.common.adapters.dcs.consul import health as consul

    assert config.consul is not None
    return partial(consul.survey, consul_options(config.consul), config.dcs_path)

"""Asks Consul about the health of its servers, on a connection of its own."""

import time
from typing import Any

from pgregent.common.adapters.dcs.consul.connection import Link
from pgregent.common.adapters.dcs.consul.options import ConsulOptions
from pgregent.common.adapters.dcs.health import examine
from pgregent.common.adapters.dcs.network import CALL_TIMEOUT_S, OutcomeUnknown, host_of
from pgregent.common.ports.health import DcsFacts, DcsServer
from pgregent.common.ports.time_limits import time_limit
from pgregent.common.ports.unchecked import Unchecked
from pgregent.core.errors import Unavailable
from pgregent.core.reports.dcs_majority import Ensemble, Server


async def health(options: ConsulOptions, base: str) -> DcsFacts:
    """Return what Consul reports."""
    return await examine(
        "consul", Link(url=options.url, options=options, base=base), _ask_about_servers
    )


async def survey(options: ConsulOptions, base: str) -> Ensemble:
    """Return which servers Consul finds healthy."""
    facts = await health(options, base)
    servers = tuple(Server(one.host, not one.error) for one in facts.servers if one.host)
    return Ensemble(servers, facts.ensemble)


async def _ask_about_servers(link: Link) -> DcsFacts:
    deadline = time.monotonic() + time_limit(CALL_TIMEOUT_S)
    try:
        report: Any = (await link.request("GET", "operator/autopilot/health", deadline)).json()
    except (Unavailable, OutcomeUnknown) as error:
        return _unchecked(link, str(error))
    try:
        rows = [
            (one["Name"], one["Healthy"], one["Address"], one.get("Version", ""))
            for one in report["Servers"]
        ]
        voters = sum(one["Voter"] for one in report["Servers"])
    except KeyError, TypeError:
        return _unchecked(link, "Consul has no report on them")
    servers = tuple(
        DcsServer(
            name=f"Consul {name}",
            error="" if is_healthy else "Consul finds it unhealthy",
            host=host_of(address),
            version=version,
        )
        for name, is_healthy, address, version in rows
    )
    return DcsFacts("consul", servers, voters)


def _unchecked(link: Link, why: str) -> DcsFacts:
    return DcsFacts(
        "consul",
        (DcsServer(name=link.name),),
        unchecked=(Unchecked(what="Consul's servers", why=why),),
    )

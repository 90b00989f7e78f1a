"""Plans what `pgregent install` does about a second site's upstream, before the host's own steps.

A new standby cluster needs its upstream. One that exists must also be installed while the upstream
is lost, as when its certificates are renewed, so it only gets a warning.
"""

from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Any

from pgregent.common.ports.time_limits import time_limit
from pgregent.common.utilities.tcp_ports import accepts
from pgregent.core.errors import Refused, Unavailable
from pgregent.member.config.types import HostPort
from pgregent.operations.client.dynamic_config import read_stored
from pgregent.operations.client.output import warn
from pgregent.operations.client.target import Target, poll_agents
from pgregent.setup.hosts import firewall, other_hosts
from pgregent.setup.hosts.existing_server import before_installation
from pgregent.setup.hosts.merge import read_text
from pgregent.setup.hosts.second_site import gate_command
from pgregent.setup.hosts.services import ETC, POSTGRESQL_PORT, REST_PORT
from pgregent.setup.hosts.step import Step
from pgregent.setup.hosts.steps import InstallPlan
from pgregent.setup.second_site import documents, first_site
from pgregent.setup.second_site.first_site import FirstSite
from pgregent.setup.second_site.plain_server import PlainServer
from pgregent.setup.second_site.upstream import Site

Keys = Mapping[str, Any]


@dataclass(frozen=True, slots=True, kw_only=True)
class Link:
    steps: Sequence[Step] = ()
    copy: Callable[[], Keys | None] | None = None
    """After the steps, returns the keys that agent.yml gets from the upstream."""
    advice: str = ""


def plan_link(host: InstallPlan, folder: Path, accepted: Collection[str]) -> Link:
    """Check the way to the upstream, and change nothing. Raises Refused, Unavailable."""
    upstream = host.host.standby_of
    if upstream is None or host.member is None:
        return Link()
    agent = read_text(folder / "agent.yml") or ""
    config = before_installation(agent, folder)
    peers = {name: (at.host, at.port) for name, at in config.pgregent.peers.items()}
    own = first_site.target_of(config, peers)
    has_data = (host.member.postgresql.data_dir / "PG_VERSION").exists()
    site = Site(
        upstream=upstream,
        config=config,
        parameters=before_installation(agent, ETC).postgresql.parameters,
        member=host.member,
        accepted=accepted,
        is_new=not (has_data or poll_agents(own).register),
        is_installed=(ETC / "agent.yml").exists(),
    )
    source = PlainServer(site) if upstream.is_plain_server else FirstSite(site)
    steps: list[Step] = []
    try:
        if site.is_new:
            _require_open_ports(site)
        steps += source.steps()
    except (Refused, Unavailable) as error:
        if site.is_new:
            raise
        warn(f"warning: could not check that the first site admits all members: {error}")
    if not upstream.is_plain_server:
        _warn_of_own_firewall(site)
        steps += _follow_all_members(site, own)
    if site.is_installed and not site.is_new:
        return Link(steps=steps)
    steps.append(Step("copy the upstream's settings, access rules and slots", lambda: None))
    copy = source.copy if site.is_new else partial(_copy_if_possible, source)
    return Link(steps=steps, copy=copy, advice=_gate_advice(site))


def _require_open_ports(site: Site) -> None:
    upstream = site.upstream
    ports = (upstream.port,) if upstream.is_plain_server else (upstream.port, REST_PORT)
    servers = [(address, port) for address in upstream.hosts.values() for port in ports]
    is_open = other_hosts.ask(servers, lambda at: accepts(at, time_limit(other_hosts.TIMEOUT_S)))
    if closed := [str(HostPort(*at)) for at in servers if not is_open[at]]:
        raise Refused(
            f"could not connect to the upstream at {', '.join(closed)}: check that it runs and "
            f"listens there, and add this line to its firewall: {_rule(site.addresses, ports)}",
            "upstream_unreachable",
        )


def _warn_of_own_firewall(site: Site) -> None:
    """Nothing connects in this direction before a switch, so only the firewall can tell."""
    ports = (POSTGRESQL_PORT, REST_PORT)
    if addresses := firewall.shut_out(firewall.read_rules(), site.upstream.hosts.values(), ports):
        warn(
            "warning: this host's firewall seems to shut the first site out, which could then not "
            f"follow after a switch: add this line to /etc/nftables.conf: {_rule(addresses, ports)}"
        )


def _rule(addresses: Sequence[str], ports: Collection[int]) -> str:
    family = "ip6" if ":" in addresses[0] else "ip"
    numbers = ", ".join(map(str, ports))
    return f"{family} saddr {{ {', '.join(addresses)} }} tcp dport {{ {numbers} }} accept"


def _follow_all_members(site: Site, own: Target) -> Iterator[Step]:
    """Tell the standby cluster of the first site's new and former members."""
    if site.is_new:
        return
    follow = partial(documents.following, addresses=site.upstream.hosts.values())
    try:
        config = read_stored(own).config
    except (Refused, Unavailable) as error:
        warn(f"warning: could not check that this site follows all upstream members: {error}")
        return
    if follow(config) != config:
        names = ", ".join(site.upstream.hosts)
        yield Step(f"let this site follow {names}", partial(first_site.edit, own, follow))


def _copy_if_possible(source: FirstSite | PlainServer) -> Keys | None:
    try:
        return source.copy()
    except Unavailable as error:
        warn(f"warning: this host gets only the settings of its own cluster, because of {error}")
        return None


def _gate_advice(site: Site) -> str:
    first = () if site.upstream.is_plain_server else site.upstream.hosts.values()
    command = gate_command(site.config.scope, (*first, *site.addresses))
    return f"Then run this on each application's host, with your other options:\n  {command}"

"""Finds the agents of a standby cluster's upstream, for a command that runs on the standby cluster.

Both sites normally have the same REST port, CA and key. So the upstream's hosts are asked as this
cluster's own agents would be, and `--upstream` names a file or directory where that fails.
"""

import asyncio
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any

from pgregent.common.client.client import Client
from pgregent.common.client.statuses import STATUS_PATH, TIMEOUT_S, Statuses
from pgregent.common.messages.status import Status, read_status
from pgregent.core.errors import Refused
from pgregent.member.server.standby.upstream_host import each_host
from pgregent.operations.client.target import Target, find_target, known_agents, poll_agents_or_fail

Servers = list[tuple[str, str]]
"""PostgreSQL hosts and ports."""


@dataclass(frozen=True, slots=True)
class NoAgents:
    """No agent of the upstream has answered. It may be a plain server, or run under Patroni, but
    its agents may also be down, or listen on another port."""

    why: str


def servers_of(section: Mapping[str, Any]) -> Servers:
    """Return the servers that a stored section `standby_cluster` names."""
    host = str(section.get("host") or "")
    return each_host(host, str(section.get("port") or 5432).replace(" ", "")) if host else []


def find_upstream_agents(
    target: Target, statuses: Statuses, section: Mapping[str, Any], named: str | None = None
) -> Target | NoAgents:
    """Return the upstream of the cluster `target`, whose agents have reported `statuses`. `section`
    is its `standby_cluster`, and `named` the value of `--upstream`. Raises Refused and Unavailable
    only for a named upstream."""
    servers = servers_of(section)
    if named:
        return _named_upstream(named, statuses, servers)
    if not servers:
        return NoAgents("standby_cluster.host is not set")
    ports = sorted({port for _, port in target.agents.values()})
    hosts = dict.fromkeys(host for host, _ in servers)
    own = set(target.agents.values())
    agents = {f"{h}:{port}": (h, port) for h in hosts for port in ports if (h, port) not in own}
    documents = asyncio.run(Client(tls=target.tls).get_all(agents, STATUS_PATH, TIMEOUT_S))
    found: dict[tuple[str, int], Status] = {}
    for name, document in documents.answers.items():
        with suppress(Refused):
            if not _why_not_upstream(status := read_status(document), statuses, servers):
                found[agents[name]] = status
    if not found:
        where = f"{', '.join(hosts)} at port {' or '.join(map(str, ports))}"
        return NoAgents(f"no agent of the upstream cluster answers on {where}")
    listed = known_agents(Statuses({status.name: status for status in found.values()}))
    return replace(
        target,
        scope=next(iter(found.values())).scope,
        origin="standby_cluster.host",
        agents={**listed, **{status.name: address for address, status in found.items()}},
        directory=None,
    )


def _named_upstream(named: str, statuses: Statuses, servers: Servers) -> Target:
    upstream = find_target(named, None) if Path(named).is_dir() else find_target(None, named)
    if why := _why_not_upstream(poll_agents_or_fail(upstream).judged, statuses, servers):
        raise Refused(
            f"--upstream {named}: {why}; name a file or the directory of the cluster that this one "
            "follows",
            "wrong_cluster",
        )
    return upstream


def _why_not_upstream(theirs: Status, ours: Statuses, servers: Servers) -> str:
    """Say why the agent with the status `theirs` does not belong to the upstream."""
    if _system_id(theirs) != _system_id(ours.judged):
        return "that cluster has another system identifier"
    if _servers_in(theirs) & _servers_in(ours.judged):
        return "that is this cluster itself"
    if servers and _servers_in(theirs).isdisjoint(servers):
        listed = ", ".join(f"{host}:{port}" for host, port in servers)
        return f"no member of that cluster has an address of standby_cluster.host ({listed})"
    return ""


def _system_id(status: Status) -> str:
    register = status.register
    return register.system_id if register else ""


def _servers_in(status: Status) -> set[tuple[str, str]]:
    members = status.members
    return {(one.host, str(one.port)) for one in members if one.host}

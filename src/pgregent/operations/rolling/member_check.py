"""An agent's check that its member would come back from a restart, whoever has asked for that."""

import asyncio
import logging
import ssl
from collections.abc import Awaitable, Callable, Collection, Mapping
from dataclasses import replace

from pgregent.common.client.statuses import Statuses, fetch_statuses
from pgregent.common.ports.keyring import Key
from pgregent.common.ports.unchecked import Unchecked
from pgregent.operations.doctor.examine import ask_for_probes
from pgregent.operations.doctor.gather import attempt
from pgregent.operations.doctor.probe_results import FailedLogin, Probes
from pgregent.operations.rolling.obstacles import (
    RESTART,
    find_obstacles,
    refuse_obstacles,
    upstreams_of,
)

log = logging.getLogger("pgregent")

CHECK_S = 15.0
"""Seconds for the probes."""


async def require_return(
    name: str,
    probe_own: Callable[[float], Awaitable[Probes]],
    agents: Mapping[str, tuple[str, int]],
    key: Key,
    tls: ssl.SSLContext | None,
    *,
    accepted: Collection[str],
) -> None:
    """Raise Refused if member `name` would not start again, or if it or a standby that streams
    from it could not log in. What cannot be tried predicts nothing. `probe_own` takes its time
    limit. `accepted` are the kinds of obstacles that the operator overrides."""
    before = await fetch_statuses(agents, tls)
    upstreams = upstreams_of(before.by_node)

    async def probe(member: str) -> Probes:
        if member == name:
            return await probe_own(CHECK_S)
        asking = ask_for_probes({member: agents[member]}, key, tls, only_logins=True)
        unchecked: list[Unchecked] = []
        answers = await attempt("its logins", asking, CHECK_S, unchecked)
        return answers[member] if answers else Probes(unchecked=tuple(unchecked))

    members = [name, *(member for member, upstream in upstreams.items() if upstream == name)]
    probes = dict(zip(members, await asyncio.gather(*map(probe, members)), strict=True))
    for member, found in probes.items():
        for one in found.unchecked:
            log.warning("restart: %s: could not check %s: %s", member, one.what, one.why)
    if any(found.failed_logins for found in probes.values()):
        probes = _of_steady_servers(probes, before, await fetch_statuses(agents, tls))
    if name not in upstreams:
        # It does not stream, so only its running server could be lost.
        probes[name] = Probes(start_error=probes[name].start_error)
    obstacles = find_obstacles(
        probes, {name: "", **upstreams}, [name], has_new_programs=False, switches_over=False
    )
    refuse_obstacles(obstacles, "restart", RESTART, accepted)


def _of_steady_servers(
    probes: Mapping[str, Probes], before: Statuses, after: Statuses
) -> dict[str, Probes]:
    """Drop the failed logins to servers that were restarting. Scheduled restarts coincide."""

    def is_steady(member: str) -> bool:
        first = before.by_node.get(member)
        last = after.by_node.get(member)
        if first is None or last is None or first.restarting or last.restarting:
            return False
        return last.state == "running" and first.started_at == last.started_at

    def steady_failures(found: Probes) -> tuple[FailedLogin, ...]:
        return tuple(login for login in found.failed_logins if is_steady(login.member))

    return {name: replace(one, failed_logins=steady_failures(one)) for name, one in probes.items()}

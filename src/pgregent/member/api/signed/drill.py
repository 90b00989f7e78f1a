"""The signed request of `pgregent drill`: kills or freezes this member's processes, or isolates its
host from the other members."""

import asyncio
import os
import signal

from aiohttp import web

from pgregent.common.adapters.faults import freeze, kill_at_once, victims
from pgregent.common.adapters.network_partition import addresses, cut_off
from pgregent.common.messages.operations import InjectFault
from pgregent.common.messages.request import Started
from pgregent.common.ports.keyring import Key
from pgregent.core.errors import Refused
from pgregent.member.api.body import invalid_value
from pgregent.member.api.node import Node
from pgregent.member.api.signed.route import Served, signed_route
from pgregent.member.api.status import Processes, require_same_run

FAULTS = ("agent", "postgres", "node", "freeze", "partition")
_SECONDS_MAX = 7200
"""Well above the longest failover_timeout."""
_DELAY_S = 0.1
"""Seconds before the fault is injected, so that the response is sent before this process dies."""


def routes(node: Node, key: Key, processes: Processes) -> list[web.RouteDef]:
    """Return the route that injects faults, which needs `pgregent.drill: true`."""

    async def post(request: InjectFault) -> Started:
        if (fault := request.fault) not in FAULTS:
            raise invalid_value("fault", fault, f"one of {', '.join(FAULTS)}")
        if not 0 < request.seconds <= _SECONDS_MAX:
            raise invalid_value("seconds", request.seconds, f"more than 0, at most {_SECONDS_MAX}")
        if not node.drill:
            why = "drills are disabled; set `pgregent.drill: true` to allow killing this member"
            raise Refused(why, "drills_disabled")
        require_same_run(node.state, request.started_at)
        if fault == "partition":
            await asyncio.to_thread(_isolate, node, request.seconds, dry_run=True)
        asyncio.get_running_loop().call_later(_DELAY_S, _inject, request, node, processes)
        return Started()

    return [signed_route(key, Served(InjectFault, post))]


def _isolate(node: Node, seconds: float, *, dry_run: bool = False) -> None:
    """Cut this host off from those of the other members. Raises Refused."""
    hosts = (record.host for record in node.peer_records if record.host)
    cut_off(addresses(hosts), seconds, dry_run=dry_run)


def _inject(request: InjectFault, node: Node, processes: Processes) -> None:
    fault = request.fault
    if fault == "partition":
        _isolate(node, request.seconds)
        return
    pids = victims(fault, processes())
    if fault == "freeze":
        freeze(pids, request.seconds)
        return
    own = os.getpid()
    kill_at_once(pid for pid in pids if pid != own)
    if own in pids:
        os.kill(own, signal.SIGKILL)
        os._exit(137)  # Process 1 of a container ignores its own SIGKILL.

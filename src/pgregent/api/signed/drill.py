"""The signed request of `pgregent drill`: kills or freezes this member's processes, or isolates its
host from the other members."""

import asyncio
import os

from aiohttp import web

from pgregent.adapters.faults import freeze, kill_at_once, victims
from pgregent.adapters.network_partition import addresses, cut_off
from pgregent.api.body import read_signed
from pgregent.api.node import Node
from pgregent.api.responses import json_errors, started_response
from pgregent.api.signing import DRILL
from pgregent.api.status import Processes, require_same_run
from pgregent.core.errors import Refused
from pgregent.ports.keyring import Key

FAULTS = ("agent", "postgres", "node", "freeze", "partition")
_DELAY_S = 0.1
"""Seconds before the fault is injected, so that the response is sent before this process dies."""


class Drill:
    """The route. It rejects all requests unless the configuration has `pgregent.drill: true`."""

    def __init__(self, node: Node, key: Key, processes: Processes) -> None:
        self._node, self._key, self._processes = node, key, processes

    def routes(self) -> list[web.RouteDef]:
        return [web.post(DRILL, json_errors(self._post))]

    async def _post(self, request: web.Request) -> web.Response:
        body = await read_signed(request, self._key, fault=str, started_at=str)
        fault = body["fault"]
        if fault not in FAULTS:
            raise web.HTTPBadRequest(reason=f"expected one of {', '.join(FAULTS)} as the fault")
        if not self._node.drill:
            raise Refused(
                "drills are disabled; set `pgregent.drill: true` to allow killing this member",
                "drills_disabled",
            )
        require_same_run(self._node.state, body["started_at"])
        if fault == "partition":
            await asyncio.to_thread(lambda: cut_off(self._peer_addresses(), dry_run=True))
        asyncio.get_running_loop().call_later(_DELAY_S, self._inject, fault)
        return started_response()

    def _peer_addresses(self) -> list[str]:
        """Return the addresses of the other members' hosts. Raises Refused."""
        records = (peer.record for peer in self._node.state.peers.values())
        return addresses(record.host for record in records if record is not None and record.host)

    def _inject(self, fault: str) -> None:
        if fault == "partition":
            cut_off(self._peer_addresses())
            return
        pids = victims(fault, self._processes())
        if fault == "freeze":
            freeze(pids)
            return
        own = os.getpid()
        kill_at_once(pid for pid in pids if pid != own)
        if own in pids:
            kill_at_once([own])
            os._exit(137)  # Process 1 of a container ignores its own SIGKILL.

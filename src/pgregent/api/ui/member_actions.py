"""Forwards the web page's restart and reinitialize requests to the member's agent."""

from aiohttp import web

from pgregent.api.body import read_object
from pgregent.api.forward import SignedClient
from pgregent.api.node import Node
from pgregent.api.query_peers import query_peers
from pgregent.api.responses import json_errors, started_response
from pgregent.api.signing import REINITIALIZE, RESTART
from pgregent.api.status import run_id
from pgregent.core.heartbeat import record_of
from pgregent.core.types.record import Record


class MemberActions:
    """The routes. They return 202 once the operation has started, 409 with the member's reason if
    it is rejected, and 503 if the member is unreachable."""

    def __init__(self, node: Node, forward: SignedClient) -> None:
        self._node, self._forward = node, forward

    def routes(self) -> list[web.RouteDef]:
        return [
            web.post("/ui/restart", json_errors(self._restart)),
            web.post("/ui/reinitialize", json_errors(self._reinitialize)),
        ]

    async def _restart(self, request: web.Request) -> web.Response:
        member = await self._member(request)
        fields = {"started_at": await self._run_id(member.incarnation.name)}
        await self._forward.start(member.api_url, RESTART, fields)
        return started_response()

    async def _reinitialize(self, request: web.Request) -> web.Response:
        member = await self._member(request)
        fields = {"incarnation": member.incarnation.id}
        await self._forward.start(member.api_url, REINITIALIZE, fields)
        return started_response()

    async def _member(self, request: web.Request) -> Record:
        """Return the newest record of the member that the request names."""
        if request.content_type != "application/json":
            # Browsers send this content type across origins only after a preflight request.
            raise web.HTTPUnsupportedMediaType(reason="expected application/json")
        name, state = (await read_object(request)).get("member"), self._node.state
        if name == state.me.name:
            return record_of(state)
        peer = state.peers.get(name) if isinstance(name, str) else None
        if peer is None or peer.record is None:
            raise web.HTTPNotFound(reason=f"member: expected a member's name, found {name!r}")
        return peer.record

    async def _run_id(self, name: str) -> str:
        if name == self._node.state.me.name:
            return run_id(self._node.state)
        statuses = await query_peers(self._node, self._forward.tls, "/pgregent/status")
        return str(statuses.get(name, {}).get("started_at", ""))

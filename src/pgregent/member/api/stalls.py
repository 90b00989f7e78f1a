"""GET /pgregent/stalls: the summary of this agent's record of stalls."""

from aiohttp import web

from pgregent.common.messages.events import STALLS_PATH
from pgregent.core import codec
from pgregent.member.api.node import Node
from pgregent.member.api.server import read_routes


def routes(node: Node) -> list[web.RouteDef]:
    def get(_: web.Request) -> web.Response:
        if node.stalls is None:
            raise web.HTTPNotFound
        body = codec.encode(node.stalls.summary())
        return web.Response(body=body, content_type="application/json")

    return read_routes(STALLS_PATH, get)

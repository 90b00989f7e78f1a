"""GET /cluster. Only a member's own agent knows its version, tags, pending restart and scheduled
restart, so this agent queries the others."""

import ssl
from collections.abc import Mapping
from typing import Any

from aiohttp import web

from pgregent.api import patroni_documents
from pgregent.api.node import Node
from pgregent.api.query_peers import query_peers
from pgregent.api.server import read_routes

_KEYS = ("tags", "pending_restart", "pending_restart_reason", "scheduled_restart")


def routes(node: Node, tls: ssl.SSLContext | None) -> list[web.RouteDef]:
    """Return the route. `tls` is the client context for agents that use TLS."""

    async def get(request: web.Request) -> web.Response:
        documents = await query_peers(node, tls)
        reported = {name: _member_fields(document) for name, document in documents.items()}
        return web.json_response(patroni_documents.cluster(node, reported))

    return read_routes("/cluster", get)


def _member_fields(document: Mapping[str, Any]) -> Mapping[str, Any]:
    if not document:
        return {}
    fields = {key: document[key] for key in _KEYS if key in document}
    if version := patroni_documents.version_of(document):
        fields["pgregent_version"] = version
    return {"tags": {}, **fields}

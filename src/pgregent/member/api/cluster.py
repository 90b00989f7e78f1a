"""GET /cluster. Only a member's own agent knows its version, tags, pending restart and scheduled
restart, so this agent queries the others."""

import ssl
from typing import cast

from aiohttp import web

from pgregent.common.messages.patroni import MemberDocument, ReportedFields
from pgregent.member.api import patroni_documents
from pgregent.member.api.node import Node
from pgregent.member.api.query_peers import query_peers
from pgregent.member.api.server import read_routes


def routes(node: Node, tls: ssl.SSLContext | None) -> list[web.RouteDef]:
    """Return the route. `tls` is the client context for agents that use TLS."""

    async def get(request: web.Request) -> web.Response:
        documents = await query_peers(node, tls)
        reported = {
            name: _reported_fields(cast(MemberDocument, document))
            for name, document in documents.items()
        }
        return web.json_response(patroni_documents.cluster(node, reported))

    return read_routes("/cluster", get)


def _reported_fields(document: MemberDocument) -> ReportedFields:
    if not document:
        return {}
    fields: ReportedFields = {"tags": document.get("tags", {})}
    if "pending_restart" in document:
        fields["pending_restart"] = document["pending_restart"]
    if "pending_restart_reason" in document:
        fields["pending_restart_reason"] = document["pending_restart_reason"]
    if "scheduled_restart" in document:
        fields["scheduled_restart"] = document["scheduled_restart"]
    if version := patroni_documents.version_of(document):
        fields["pgregent_version"] = version
    return fields

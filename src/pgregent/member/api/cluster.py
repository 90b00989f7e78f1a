"""GET /cluster. Only a member's own agent knows its version, tags, pending restart and scheduled
restart, so this agent queries the others."""

import ssl
from typing import cast

from aiohttp import web

from pgregent.common.client.client import TIMEOUT_S, Client
from pgregent.common.messages.patroni import MemberDocument, ReportedFields
from pgregent.member.api import patroni_documents
from pgregent.member.api.node import Node
from pgregent.member.api.server import read_routes


def routes(node: Node, tls: ssl.SSLContext | None) -> list[web.RouteDef]:
    """Return the route. `tls` is the client context for agents that use TLS."""
    client = Client(tls=tls, waits_for_names=False)

    async def get(request: web.Request) -> web.Response:
        documents = await client.get_all(node.heard_urls, "/patroni", TIMEOUT_S)
        reported = {
            name: _reported_fields(cast(MemberDocument, document))
            for name, document in documents.answers.items()
        }
        return web.json_response(patroni_documents.cluster(node, reported))

    return read_routes("/cluster", get)


def _reported_fields(document: MemberDocument) -> ReportedFields:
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

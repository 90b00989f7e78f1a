"""GET /cluster: every member. Only a member's own agent knows its tags, which parameters wait for a
restart, and for when one is scheduled, so this agent asks the others."""

import ssl
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any

from aiohttp import web

from pgregent.api import patroni_documents
from pgregent.api.ask_members import ask_others
from pgregent.api.node import Node
from pgregent.api.server import reads

_KEYS = ("tags", "pending_restart", "pending_restart_reason", "scheduled_restart")


@dataclass(frozen=True, slots=True)
class Cluster:
    """The endpoint. `tls` is the context for connections to agents whose ports use TLS."""

    node: Node
    tls: ssl.SSLContext | None

    def routes(self) -> list[web.RouteDef]:
        """The endpoint."""
        return reads("/cluster", self._answer)

    async def _answer(self, request: web.Request) -> web.Response:
        return web.json_response(patroni_documents.cluster(self.node, await self._told()))

    async def _told(self) -> dict[str, Mapping[str, Any]]:
        """The _KEYS of the other members by name, from their agents; takes at most a second."""
        answers = await ask_others(self.node, self.tls)
        return {name: _known(document) for name, document in answers.items()}


def _known(document: Mapping[str, Any]) -> Mapping[str, Any]:
    if not document:
        return {}
    return {"tags": {}, **{key: document[key] for key in _KEYS if key in document}}

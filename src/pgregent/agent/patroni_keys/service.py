"""Keeps the member's role up to date in the DCS's service catalog, as Patroni does in Consul."""

import logging

from pgregent.api.node import Node
from pgregent.core.errors import Unavailable
from pgregent.core.types.observation import PgState
from pgregent.ports.service import Offer, Service

log = logging.getLogger("pgregent")


class Registration:
    """Between two roles the entry stays as it is, and the catalog's own check hides it. So a
    restart of the agent does not remove a running server."""

    def __init__(self, service: Service, node: Node) -> None:
        self._service = service
        self._node = node
        self._is_failing = False

    async def update(self) -> None:
        """Register the current role. A failure is logged once."""
        node, settings = self._node, self._node.state.settings
        try:
            if node.state.postgres.state in (PgState.STOPPED, PgState.ABSENT):
                await self._service.register(None)
            elif node.serving or node.is_standby_leader or node.is_replica:
                offer = Offer(node.role, settings.host, settings.port, settings.api_url)
                await self._service.register(offer)
        except Unavailable as error:
            if not self._is_failing:
                log.warning("could not register the service: %s", error)
            self._is_failing = True
        else:
            self._is_failing = False

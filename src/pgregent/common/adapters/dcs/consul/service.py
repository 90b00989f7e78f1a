"""Registers a member with its Consul agent, under Patroni's service name, ID and tags."""

import re
import time
from collections.abc import Callable
from contextlib import AbstractContextManager
from urllib.parse import urljoin

from pgregent.common.adapters.dcs.consul.connection import Link, Message
from pgregent.common.adapters.dcs.consul.options import ConsulOptions
from pgregent.common.adapters.dcs.network import Call
from pgregent.common.ports.service import Offer
from pgregent.core.errors import Unavailable

CHECK_S = 10.0
"""Seconds between checks that Consul still has the service."""
_DEREGISTER_AFTER = "150s"


def service_name(scope: str) -> str:
    """Return the scope as a label for DNS."""
    return re.sub("[._]", "-", scope.lower())


class ConsulService:
    """Implements ports.service.Service over the link of a ConsulDcs."""

    def __init__(
        self,
        *,
        call: Callable[[], AbstractContextManager[Call[Link]]],
        options: ConsulOptions,
        scope: str,
        member: str,
    ) -> None:
        self._call = call
        self._options = options
        self._name = service_name(scope)
        self._id = f"{scope}/{member}"
        self._offer: Offer | None = None
        self._confirmed_at: float | None = None
        """When Consul last had `_offer`; None if it is not known what Consul has."""

    async def register(self, offer: Offer | None) -> None:
        if self._confirmed_at is not None and offer == self._offer:
            if offer is None or time.monotonic() - self._confirmed_at < CHECK_S:
                return
            if await self._exists():
                self._confirmed_at = time.monotonic()
                return
        self._confirmed_at = None
        if offer is not None:
            await self._put("register", self._definition(offer))
        elif await self._exists():
            await self._put(f"deregister/{self._id}", None)
        self._offer = offer
        self._confirmed_at = time.monotonic()

    async def _exists(self) -> bool:
        with self._call() as (link, deadline):
            return (await link.request("GET", f"agent/service/{self._id}", deadline)).status == 200

    async def _put(self, path: str, body: Message | None) -> None:
        with self._call() as (link, deadline):
            response = await link.request("PUT", f"agent/service/{path}", deadline, body)
        if response.status != 200:
            raise Unavailable("dcs", f"{link.name}: {response.summary}")

    def _definition(self, offer: Offer) -> Message:
        role = offer.role.replace("_", "-")
        options = self._options
        check = {
            "HTTP": urljoin(offer.api_url, f"/{role}"),
            "Interval": options.service_check_interval,
            "DeregisterCriticalServiceAfter": _DEREGISTER_AFTER,
        }
        if role == "primary":
            check["Status"] = "passing"  # Clients need not wait for the first check.
        if options.service_check_tls_server_name is not None:
            check["TLSServerName"] = options.service_check_tls_server_name
        return {
            "ID": self._id,
            "Name": self._name,
            "Address": offer.host,
            "Port": offer.port,
            "Tags": [*options.service_tags, role, *(["master"] if role == "primary" else [])],
            "Check": check,
        }

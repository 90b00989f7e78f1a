"""A member's entry in the service catalog of a DCS, for clients. It decides nothing."""

from dataclasses import dataclass
from typing import Protocol, runtime_checkable


@dataclass(frozen=True, slots=True, kw_only=True)
class Offer:
    """A running server. `role` is Patroni's name for it; the catalog checks it at `api_url`."""

    role: str
    host: str
    port: int
    api_url: str


class Service(Protocol):
    async def register(self, offer: Offer | None) -> None:
        """Register the member, or with None remove it. Raises Unavailable("dcs", …).

        Call it regularly: it sends only changes, and restores a lost entry.
        """
        ...


@runtime_checkable
class HasService(Protocol):
    """A DCS with a service catalog."""

    def service(self, scope: str, member: str) -> Service | None:
        """The member's entry; None if it is configured to have none."""
        ...

"""Describes one end of the peer channel: who it is, and whom it may connect with."""

from dataclasses import dataclass, field

from pgregent.common.adapters.peers.auth import Role
from pgregent.common.ports.keyring import Key


@dataclass(slots=True, kw_only=True)
class OwnEnd:
    """This agent or subscriber, as the parts of its channel share it."""

    name: str
    role: Role
    key: Key
    peers: dict[str, tuple[str, int]] = field(default_factory=dict[str, tuple[str, int]])
    """The host and the port of each other member."""
    is_open: bool = False
    """Whether the channel has started, and has not been closed."""

    def dials(self, peer: str) -> bool:
        """Whether this end opens the connection to that member."""
        return self.role is Role.SUBSCRIBER or self.name < peer

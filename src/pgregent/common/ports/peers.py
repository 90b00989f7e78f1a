"""The channel between agents: each broadcasts its newest state, and hears that of the others."""

from collections.abc import Callable, Collection, Mapping
from dataclasses import dataclass
from enum import Enum
from typing import Protocol


class Evidence(Enum):
    """What the end of a connection says about the peer."""

    PEER_CLOSED = "peer closed"
    """FIN or RST from the peer's kernel: most likely its process died. Act on it only after a
    fresh connect has failed too; a node that was frozen sees this of every peer when it thaws."""
    PEER_LEFT = "peer left"
    """The peer's process said that it closes: it is alive, or stops cleanly."""
    LOCAL = "local"
    """We closed it: peer removed, replaced by a newer connection, or protocol broken."""
    TIMEOUT = "timeout"
    """We closed it after seconds in which nothing came, or nothing could be sent."""


@dataclass(frozen=True, slots=True)
class PeerConnected:
    """The peer `name` proved that it holds the key. Alternates with PeerClosed for each name."""

    name: str


@dataclass(frozen=True, slots=True)
class PeerMessage:
    """A payload of the peer; `received_at` is time.monotonic() in seconds.

    After this process or the peer was frozen, older payloads can arrive late: an answer counts
    from the time that the payload itself names, not from `received_at`.
    """

    name: str
    payload: bytes
    received_at: float


@dataclass(frozen=True, slots=True, kw_only=True)
class PeerClosed:
    """The connection to the peer ended; `reason` is one sentence for people."""

    name: str
    evidence: Evidence
    reason: str = ""


@dataclass(frozen=True, slots=True)
class SubscriberMessage:
    """A payload of a subscriber, such as the report of a pooler's watcher."""

    name: str
    payload: bytes
    has_member_key: bool = False
    """False if the subscriber has only a watcher's key, and thus must not speak for a member."""


PeerEvent = PeerConnected | PeerMessage | PeerClosed | SubscriberMessage
OnEvent = Callable[[PeerEvent], None]
"""Called on the event loop, also from within set_peers and close; returns at once, never raises."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Introduction:
    """An agent's address, which it sends as a subscriber. It has no field `name`, so that no
    release takes it for a pooler's report."""

    member: str
    api_url: str


class Introductions(Protocol):
    """Tells other agents this one's address."""

    def send_to(self, members: Mapping[str, tuple[str, int]]) -> None:
        """Connect to exactly these agents, and send the introduction to those that answer."""
        ...


class Peers(Protocol):
    """Latest-state broadcast. Nothing here blocks on a peer, and nothing queues for a slow one."""

    def set_peers(self, peers: Mapping[str, tuple[str, int]]) -> None:
        """Replace the set of peers: name -> (host, port). Callable at any time, from the loop."""
        ...

    def publish(self, payload: bytes, skipped: Collection[str] = ()) -> None:
        """Send `payload` to every connection now, but for those of the peers in `skipped`, and to
        later ones as they come.

        A newer payload replaces one not sent yet. Raises Bug above the maximum frame size.
        """
        ...

"""The request by which agents share their reports of lost data, and a command clears them."""

from dataclasses import dataclass

from pgregent.common.messages import signing
from pgregent.common.messages.request import Request
from pgregent.member.server.saved.incidents import Incident


@dataclass(frozen=True, kw_only=True)
class KnownIncidents:
    incidents: tuple[Incident, ...] = ()


@dataclass(frozen=True, kw_only=True)
class ShareIncidents(Request[KnownIncidents]):
    """The agent merges these with its own, and answers with all. A replay changes nothing, because
    a cleared incident stays so."""

    path = signing.INCIDENTS

    incidents: tuple[Incident, ...] = ()

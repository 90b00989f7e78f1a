"""The requests by which an agent learns that its cluster was replaced."""

from dataclasses import dataclass

from pgregent.common.messages import signing
from pgregent.common.messages.request import Request
from pgregent.core.types.replacement import Replacement


@dataclass(frozen=True, kw_only=True)
class ReplacementNoted:
    noted: bool = True


@dataclass(frozen=True, kw_only=True)
class NoteReplacement(Request[ReplacementNoted]):
    """Sent by the successor's leader, and by each member that knows to the other members."""

    path = signing.REPLACEMENT

    notice: Replacement


@dataclass(frozen=True, kw_only=True)
class IntroduceStandbyCluster(Request[ReplacementNoted]):
    """Sent regularly by a standby cluster's leader, so that its upstream knows whom to ask."""

    path = signing.SECOND_SITE
    action = "introduce"

    api_urls: tuple[str, ...]


@dataclass(frozen=True, kw_only=True)
class OwnNotice:
    notice: Replacement | None = None
    """None unless the member leads its cluster: another one may have an outdated register."""


@dataclass(frozen=True, kw_only=True)
class AskForNotice(Request[OwnNotice]):
    """Sent by an agent that starts, to the agents of its cluster's standby clusters."""

    path = signing.SECOND_SITE
    action = "ask"
    is_private = True  # A forged answer could close a cluster.

"""The request by which an agent learns that its cluster was replaced."""

from dataclasses import dataclass

from pgregent.core.types.replacement import Replacement
from pgregent.messages import signing
from pgregent.messages.request import Request


@dataclass(frozen=True, kw_only=True)
class ReplacementNoted:
    noted: bool = True


@dataclass(frozen=True, kw_only=True)
class NoteReplacement(Request[ReplacementNoted]):
    """Sent by the successor's leader, and by each member that knows to the other members."""

    path = signing.REPLACEMENT

    notice: Replacement

"""The request of `pgregent claim-archive`."""

from dataclasses import dataclass

from pgregent.messages import signing
from pgregent.messages.request import Request


@dataclass(frozen=True, kw_only=True)
class ArchiveClaimed:
    claimed: bool = True


@dataclass(frozen=True, kw_only=True)
class ClaimArchive(Request[ArchiveClaimed]):
    """The primary records its cluster as the owner of its archive."""

    path = signing.CLAIM_ARCHIVE

    started_at: str

"""The request of `pgregent claim-archive`."""

from dataclasses import dataclass

from pgregent.common.messages import signing
from pgregent.common.messages.request import Request


@dataclass(frozen=True, kw_only=True)
class ArchiveClaimed:
    claimed: bool = True


@dataclass(frozen=True, kw_only=True)
class ClaimArchive(Request[ArchiveClaimed]):
    """The primary records its cluster as the owner of its archive."""

    path = signing.CLAIM_ARCHIVE

    started_at: str

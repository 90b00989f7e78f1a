"""Decides whether a pgBackRest stanza belongs to this cluster, or to another copy of its data.

A copy has its original's system identifier, so pgBackRest accepts its WAL and lets it expire
backups. Each repository therefore has a record of the owner. The record names two things, because
no single one both survives ordinary events and differs in a copy:

- The cluster's identity, a random value that exists only in the DCS. A copy has its own.
- Fingerprints of the members' state directories and addresses. They prove ownership after the DCS
  has lost the identity. A cloned machine has another address.
"""

import hashlib
from collections.abc import Iterable
from dataclasses import dataclass
from enum import Enum, auto

from pgregent.backups.decisions.stanzas import Stanza, StanzaRepository


@dataclass(frozen=True, slots=True, kw_only=True)
class OwnerRecord:
    """The JSON in a repository, which other releases read."""

    scope: str
    system_id: str
    identity: str
    members: tuple[str, ...]
    is_released: bool = False
    """True if the owner has become a standby cluster, so that its successor may take the stanza."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Claimant:
    """The member that asks. `identity` is empty if the DCS is unreachable."""

    system_id: str
    identity: str
    fingerprint: str
    restored_timeline: int
    """The last timeline in its history that a restore has begun; 0 if there is none."""
    is_admitted: bool
    """True if this member has been allowed to archive with its present command and address."""
    was_foreign: bool = False
    """True if another cluster owned the stanza when a check could last tell."""


class Ownership(Enum):
    """A later value outweighs an earlier one, if the repositories differ."""

    UNKNOWN = auto()
    UNUSED = auto()
    """The stanza is missing or has another system identifier, so pgBackRest refuses the WAL."""
    UNCLAIMED = auto()
    OWN = auto()
    FOREIGN = auto()


def fingerprint(*parts: str) -> str:
    return hashlib.sha256("\0".join(parts).encode(errors="surrogateescape")).hexdigest()[:16]


def judge(
    stanza: Stanza, repository: StanzaRepository, record: OwnerRecord | None, member: Claimant
) -> Ownership:
    """Return whose the stanza is in one repository."""
    if repository.error is not None:
        return Ownership.UNKNOWN
    if not repository.clusters or repository.clusters[-1].system_id != member.system_id:
        return Ownership.UNUSED
    if record is None or record.system_id != member.system_id:
        # Patroni and the releases up to 0.4.0 write no record, so only the history can tell.
        is_copy = not member.is_admitted and _has_backup_of_source(stanza, member)
        return Ownership.FOREIGN if is_copy else Ownership.UNCLAIMED
    if record.identity == member.identity or member.fingerprint in record.members:
        return Ownership.OWN
    if record.is_released and member.is_admitted:
        return Ownership.UNCLAIMED
    return Ownership.FOREIGN if member.identity else Ownership.UNKNOWN


def _has_backup_of_source(stanza: Stanza, member: Claimant) -> bool:
    backups = stanza.backups_of(member.system_id)
    return any(backup.timeline < member.restored_timeline for backup in backups)


def overall(verdicts: Iterable[Ownership]) -> Ownership:
    """Combine the verdicts of all repositories."""
    return max(verdicts, key=lambda verdict: verdict.value, default=Ownership.UNKNOWN)


def must_hold_wal(ownership: Ownership, member: Claimant) -> bool:
    """True if the member must keep its WAL instead of archiving it.

    An admitted member never does: it may be production, whose disk would fill up. It only takes no
    more backups. Without a verdict, only restored data is suspected of being a copy.

    A known copy stays one if a check fails, or if the repository is unmounted for a while.
    """
    if member.is_admitted:
        return False
    if member.was_foreign and ownership in (Ownership.UNKNOWN, Ownership.UNUSED):
        return True
    is_suspect = ownership is Ownership.UNKNOWN and member.restored_timeline > 0
    return ownership is Ownership.FOREIGN or is_suspect

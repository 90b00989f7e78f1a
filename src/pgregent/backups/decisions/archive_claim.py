"""Decides whether an archive belongs to this cluster, or to another copy of its data.

A copy has its original's system identifier, so pgBackRest and `wal-archive` accept its WAL, and
pgBackRest lets it expire backups. Each repository therefore has a record of the owner. The record
names two things, because no single one both survives ordinary events and differs in a copy:

- The cluster's identity, a random value that exists only in the DCS. A copy has its own.
- Fingerprints of the members' state directories and addresses. They prove ownership after the DCS
  has lost the identity. A cloned machine has another address.
"""

import hashlib
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from enum import Enum, auto


@dataclass(frozen=True, slots=True, kw_only=True)
class OwnerRecord:
    """The JSON in a repository, which other releases read."""

    scope: str
    system_id: str
    identity: str
    members: tuple[str, ...]
    is_released: bool = False
    """True if the owner has become a standby cluster, so that its successor may take over."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Repository:
    """One place to which archive_command writes: a stanza in one of pgBackRest's repositories, or
    a directory of `wal-archive`."""

    description: str
    path: str
    """Where the record lies."""
    key: int = 0
    """The number of pgBackRest's repository."""
    is_readable: bool = True
    system_id: str = ""
    """That of the cluster whose WAL it accepts; empty if it accepts none."""
    first_timeline: int = 0
    """The lowest timeline of which it has that cluster's data; 0 if it has none."""
    may_be_unmounted: bool = False
    """True for a directory with nothing of that cluster. It gets no record before its first WAL."""
    record: OwnerRecord | None = None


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
    has_moved: bool = False
    """True if it had another address when it last found itself the owner: it may be a clone."""
    has_same_command: bool = False
    """True if its archive_command is that of that time."""
    was_foreign: bool = False
    """True if another cluster owned the archive when a check could last tell."""


class Ownership(Enum):
    """A later value outweighs an earlier one, if the repositories differ."""

    UNKNOWN = auto()
    UNUSED = auto()
    """The archive is missing or has another system identifier, so it refuses the WAL."""
    UNCLAIMED = auto()
    OWN = auto()
    FOREIGN = auto()


def fingerprint(*parts: str) -> str:
    return hashlib.sha256("\0".join(parts).encode(errors="surrogateescape")).hexdigest()[:16]


def judge(repository: Repository, member: Claimant) -> Ownership:
    if not repository.is_readable:
        return Ownership.UNKNOWN
    if not member.system_id or repository.system_id != member.system_id:
        return Ownership.UNUSED
    is_suspect = member.was_foreign or (member.has_moved and member.has_same_command)
    if repository.may_be_unmounted and is_suspect and not member.is_admitted:
        return Ownership.UNKNOWN
    if (record := repository.record) is None or record.system_id != member.system_id:
        return Ownership.FOREIGN if _seems_a_copy(repository, member) else Ownership.UNCLAIMED
    if record.identity == member.identity or member.fingerprint in record.members:
        return Ownership.OWN
    if record.is_released and member.is_admitted:
        return Ownership.UNCLAIMED
    return Ownership.FOREIGN if member.identity else Ownership.UNKNOWN


def _seems_a_copy(repository: Repository, member: Claimant) -> bool:
    """Patroni and the releases up to 0.4.0 write no record, and a record can get lost. Then only
    the member's past can tell."""
    if member.is_admitted or not repository.first_timeline:
        return False
    return member.has_moved or repository.first_timeline < member.restored_timeline


def overall(verdicts: Iterable[Ownership]) -> Ownership:
    """Combine the verdicts of all repositories."""
    return max(verdicts, key=lambda verdict: verdict.value, default=Ownership.UNKNOWN)


def must_hold_wal(ownership: Ownership, member: Claimant) -> bool:
    """True if the member must keep its WAL instead of archiving it.

    An admitted member never does: it may be production, whose disk would fill up. It only takes no
    more backups. Without a verdict, only restored data and a moved member are suspected.

    A known copy stays one if a check fails, or if the repository is unmounted for a while.
    """
    if member.is_admitted:
        return False
    if member.was_foreign and ownership in (Ownership.UNKNOWN, Ownership.UNUSED):
        return True
    may_be_a_copy = member.restored_timeline > 0 or member.has_moved
    return ownership is Ownership.FOREIGN or (ownership is Ownership.UNKNOWN and may_be_a_copy)


def outdated_records(
    repositories: Sequence[Repository],
    member: Claimant,
    record: OwnerRecord,
    *,
    is_primary: bool,
    original_is_gone: bool,
) -> list[Repository]:
    """Return the repositories to which the cluster's leader must write `record`."""
    verdicts = [(repository, judge(repository, member)) for repository in repositories]
    replaceable = {Ownership.OWN}
    if is_primary and original_is_gone:
        replaceable |= {Ownership.UNCLAIMED, Ownership.FOREIGN}
    elif is_primary and all(verdict is not Ownership.FOREIGN for _, verdict in verdicts):
        replaceable |= {Ownership.UNCLAIMED}
    return [
        one
        for one, verdict in verdicts
        if verdict in replaceable and one.record != record and not one.may_be_unmounted
    ]


def describe(repositories: Sequence[Repository], member: Claimant) -> str:
    """Say why the member may have to leave the archive alone; empty if there is no reason."""
    ownership = overall(judge(repository, member) for repository in repositories)
    if ownership is Ownership.UNKNOWN:
        cause = "it is unreadable or empty" if member.identity else "the DCS is unreachable"
        return f"could not find out which cluster owns the archive ({cause})"
    if ownership is Ownership.UNUSED and member.was_foreign:
        return "the archive belonged to another cluster when it was last seen"
    if ownership is not Ownership.FOREIGN:
        return ""
    foreign = next(one for one in repositories if judge(one, member) is Ownership.FOREIGN)
    if (record := foreign.record) is None or record.system_id != member.system_id:
        return f"{foreign.description} seems to belong to the cluster of which this one is a copy"
    return (
        f"{foreign.description} belongs to another cluster with the same data, named "
        f"{record.scope!r}"
    )

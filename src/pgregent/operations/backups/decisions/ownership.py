"""Decides whether an archive belongs to this cluster. `judge` is the one decision: the agent asks
it before archiving and backups, and a restore asks it for the data that it is about to bring.

A copy has its original's system identifier, so pgBackRest and `wal-archive` accept its WAL, and
pgBackRest lets it expire backups. Each archive therefore has a record of the owner. The record
names two things, because no single one both survives ordinary events and differs in a copy:

- The cluster's identity, a random value that exists only in the DCS. A copy has its own.
- Fingerprints of the members' state directories and addresses. They prove ownership after the DCS
  has lost the identity. A cloned machine has another address.
"""

import hashlib
from collections.abc import Iterable, Sequence, Set
from dataclasses import dataclass, replace
from enum import Enum, auto

from pgregent.core.types.register import REPLACEMENT, Promotion
from pgregent.core.types.replacement import Replacement
from pgregent.postgres.pgbackrest.decisions.stanzas import Stanza, StanzaRepository


@dataclass(frozen=True, slots=True, kw_only=True)
class OwnerRecord:
    """The JSON in an archive, which other releases read."""

    scope: str
    system_id: str
    identity: str
    members: tuple[str, ...]
    is_released: bool = False
    """True if the owner has become a standby cluster, so that its successor may take over."""
    takeover: str = ""
    """A random value, which is new each time that the archive changes its owner."""
    first_term: int = 0
    """The timeline that the owner's last promotion or restore has begun."""
    notice: Replacement | None = None
    """What the owner has to say to its former upstream, which may have no other way to hear it."""

    @property
    def tenure(self) -> str:
        """What a claim displaces. It does not cover the same owner after a later takeover."""
        return f"{self.identity}/{self.takeover}"


@dataclass(frozen=True, slots=True, kw_only=True)
class Claim:
    """What the DCS remembers for all members, for times when the archive has no record, or still
    that of its former owner."""

    archive: str = ""
    """A fingerprint of the identity, and of the archive that was last found to be the cluster's."""
    displaced: tuple[str, ...] = ()
    """The tenures of the owners that this cluster has replaced."""
    promotion: int = 0
    """The term of the last promotion after which this cluster has had its archive."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Archive:
    """One place to which archive_command writes: a stanza in one of pgBackRest's repositories, or
    a directory of `wal-archive`."""

    description: str
    key: int = 0
    """The number of pgBackRest's repository."""
    is_readable: bool = True
    system_ids: tuple[str, ...] = ()
    """Those whose WAL it has accepted, oldest first. It now accepts only the last one's."""
    first_timeline: int = 0
    """The lowest timeline of which it has data of that last one; 0 if it has none."""
    may_be_unmounted: bool = False
    """True for a directory with nothing of that cluster."""
    record: OwnerRecord | None = None
    superseded: OwnerRecord | None = None
    """An older record that cannot be removed, and would count again if `record` expired."""
    place: str = ""
    """Where the record belongs: a file, or the newest full backup. An archive without a backup has
    no place, and neither has a directory that may be unmounted."""
    is_in_place: bool = False
    """True if the record is there, and not with a backup that expires sooner."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Claimant:
    """The member that asks."""

    system_id: str
    identity: str = ""
    """It is empty if the DCS is unreachable."""
    former_identities: Set[str] = frozenset()
    """Those that the cluster had under other scopes."""
    displaced: Set[str] = frozenset()
    has_claim: bool = False
    """True if the cluster's `Claim` names the archive of the present archive_command."""
    fingerprint: str = ""
    restored_timeline: int = 0
    """The last timeline in its history that a restore has begun; 0 if there is none."""
    is_admitted: bool = False
    """True if this member has been allowed to archive with its present command and address."""
    has_moved: bool = False
    """True if it had another address or scope when it last found the archive to be its own."""
    has_same_command: bool = False
    """True if its archive_command is that of that time."""
    was_foreign: bool = False
    """True if another cluster owned the archive when a check could last tell."""

    @property
    def is_known(self) -> bool:
        """True if a recorded fact says that it is no new copy, whatever its address and history."""
        return self.is_admitted or self.has_claim


class Ownership(Enum):
    """A later value outweighs an earlier one, if the archives differ."""

    UNKNOWN = auto()
    MISSING = auto()
    OTHER_DATA = auto()
    """The archive has another system identifier, so it refuses the WAL."""
    UNCLAIMED = auto()
    OWN = auto()
    FOREIGN = auto()
    """It belongs to another cluster with the same data, or nothing recorded says otherwise."""

    @property
    def refuses_wal(self) -> bool:
        return self in (Ownership.MISSING, Ownership.OTHER_DATA)

    @property
    def is_ours(self) -> bool:
        return self in (Ownership.UNCLAIMED, Ownership.OWN)


def fingerprint(*parts: str) -> str:
    return hashlib.sha256("\0".join(parts).encode(errors="surrogateescape")).hexdigest()[:16]


def judge(archive: Archive, member: Claimant) -> Ownership:
    if not archive.is_readable:
        return Ownership.UNKNOWN
    if not archive.system_ids:
        return Ownership.MISSING
    if archive.system_ids[-1] != member.system_id:
        return Ownership.OTHER_DATA
    if (record := archive.record) is None:
        return _judge_by_the_past(archive, member)
    if record.tenure in member.displaced:
        return Ownership.UNCLAIMED
    if record.identity in (member.identity, *member.former_identities):
        return Ownership.OWN
    if member.fingerprint in record.members:
        return Ownership.OWN
    if record.system_id != member.system_id:
        return _judge_by_the_past(archive, member)
    if record.is_released and member.is_admitted:
        return Ownership.UNCLAIMED
    return Ownership.FOREIGN if member.identity else Ownership.UNKNOWN


def _judge_by_the_past(archive: Archive, member: Claimant) -> Ownership:
    """Judge an archive that has no record of its owner. Patroni and the releases up to 0.4.0 write
    no record, a stanza has none before its first full backup, and a record can expire or get
    lost."""
    if member.was_foreign and archive.first_timeline and not member.has_claim:
        return Ownership.FOREIGN if member.identity else Ownership.UNKNOWN
    if member.is_known:
        return Ownership.UNCLAIMED
    if archive.may_be_unmounted:
        is_suspect = member.was_foreign or (member.has_moved and member.has_same_command)
        return Ownership.UNKNOWN if is_suspect else Ownership.UNCLAIMED
    is_older = archive.first_timeline < member.restored_timeline
    if archive.first_timeline and (is_older or member.has_moved):
        return Ownership.FOREIGN if member.identity else Ownership.UNKNOWN
    return Ownership.UNCLAIMED


def overall(archives: Iterable[Archive], member: Claimant) -> Ownership:
    """Combine the verdicts on all of a command's archives."""
    verdicts = (judge(archive, member) for archive in archives)
    return max(verdicts, key=lambda verdict: verdict.value, default=Ownership.UNKNOWN)


def must_hold_wal(ownership: Ownership, member: Claimant) -> bool:
    """True if the member must keep its WAL instead of archiving it.

    An admitted member never does: it may be production, whose disk would fill up. It only takes no
    more backups. Without a verdict, only restored data and a moved member are suspected.

    A known copy stays one if a check fails, or if the repository is unmounted for a while.
    """
    if member.is_admitted or ownership.is_ours:
        return False
    if ownership is Ownership.FOREIGN or member.was_foreign:
        return True
    may_be_a_copy = member.restored_timeline > 0 or member.has_moved
    return ownership is Ownership.UNKNOWN and may_be_a_copy and not member.is_known


def next_claim(
    archives: Sequence[Archive], member: Claimant, name: str, *, displaces: bool
) -> Claim | None:
    """Return what the primary must have in the DCS; None if it cannot tell. `name` becomes
    `Claim.archive`. `displaces`: the operator has said that the archives are this cluster's."""
    ownership = overall(archives, member)
    if ownership is Ownership.FOREIGN and not displaces:
        return Claim()
    if not ownership.is_ours and not displaces:
        return None
    displaced = set(member.displaced)
    for archive in archives:
        is_foreign = judge(archive, member) is Ownership.FOREIGN
        records = (archive.record if is_foreign else None, archive.superseded)
        displaced |= {one.tenure for one in records if one and one.identity != member.identity}
    return Claim(archive=name, displaced=tuple(sorted(displaced)))


def inherits(
    archives: Sequence[Archive], member: Claimant, claim: Claim, promotion: Promotion | None
) -> bool:
    """True if the cluster's promotion entitles it to the archives of another owner.

    That owner must be the upstream that it has replaced, and not another successor of that. An
    upstream that could not be asked may still be production. A promotion counts only once, so that
    it never undoes a later claim.
    """
    if promotion is None or promotion.kind != REPLACEMENT or not promotion.is_confirmed:
        return False
    if not member.is_admitted or claim.promotion == promotion.term:
        return False
    owners = [one.record for one in archives if judge(one, member) is Ownership.FOREIGN]
    return bool(owners) and all(one is None or one.first_term <= promotion.parent for one in owners)


def due_records(
    archives: Sequence[Archive], member: Claimant, record: OwnerRecord, *, is_primary: bool
) -> dict[Archive, OwnerRecord]:
    """Return what the cluster's leader must write to each archive. `record` has a new takeover."""
    replaceable = {Ownership.OWN}
    if is_primary and overall(archives, member) is not Ownership.FOREIGN:
        replaceable.add(Ownership.UNCLAIMED)
    due: dict[Archive, OwnerRecord] = {}
    for archive in archives:
        old = archive.record
        is_same_owner = old is not None and old.identity == record.identity
        new = replace(record, takeover=old.takeover) if old and is_same_owner else record
        is_current = old == new and archive.is_in_place
        if archive.place and not is_current and judge(archive, member) in replaceable:
            due[archive] = new
    return due


def describe(archives: Sequence[Archive], member: Claimant) -> str:
    """Say why the member may have to leave the archive alone; empty if there is no reason."""
    ownership = overall(archives, member)
    if ownership is Ownership.UNKNOWN:
        cause = "it is unreadable or empty" if member.identity else "the DCS is unreachable"
        return f"could not find out which cluster owns the archive ({cause})"
    if ownership.refuses_wal and member.was_foreign:
        return "the archive belonged to another cluster when it was last seen"
    if ownership is not Ownership.FOREIGN:
        return ""
    foreign = next(one for one in archives if judge(one, member) is Ownership.FOREIGN)
    doubt = f"cannot tell whether this cluster owns {foreign.description} or is a copy of its owner"
    if member.has_moved and not member.has_claim:
        return f"{doubt}: its identity in the DCS is new, and so is its address or scope"
    if (record := foreign.record) is None or record.system_id != member.system_id:
        return f"{doubt}: the archive names no owner, and has older data"
    return (
        f"{foreign.description} belongs to another cluster with the same data, named "
        f"{record.scope!r}"
    )


def may_get_system_id(archives: Sequence[Archive], *, old_id: str, new_id: str, undo: bool) -> bool:
    """True if the stanza was this cluster's until a restore. For an undo, the old data must have
    had that stanza too."""
    before = Claimant(system_id=old_id, is_admitted=True)
    return all(
        judge(archive, before).is_ours and (new_id in archive.system_ids or not undo)
        for archive in archives
        if judge(archive, before) is not Ownership.MISSING
    )


def archive_in(stanza: Stanza, repository: StanzaRepository) -> Archive:
    """Describe the stanza in one repository, without its record."""
    system_ids = tuple(cluster.system_id for cluster in repository.clusters)
    present = [one for one in repository.clusters if one.system_id in system_ids[-1:]]
    backups = stanza.listed_in(repository.key)
    timelines = [cluster.first_timeline for cluster in present]
    timelines += [backup.stored.timeline for backup in backups if backup.cluster in present]
    return Archive(
        description=f"the stanza {stanza.name} in repo{repository.key}",
        key=repository.key,
        is_readable=repository.error is None,
        system_ids=system_ids,
        first_timeline=min(filter(None, timelines), default=0),
    )

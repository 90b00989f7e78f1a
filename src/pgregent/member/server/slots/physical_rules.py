"""Decides which physical slots a server has, and which copies. It uses no I/O."""

from collections.abc import Iterable, Mapping, Set
from dataclasses import dataclass

from pgregent.member.server.monitor.disks import MIN_FREE_BYTES
from pgregent.member.server.server_config import ServerConfig, copy_name
from pgregent.member.server.slots.member_copies import is_copy
from pgregent.postgres.queries.archive import ARCHIVE_SLOT
from pgregent.postgres.queries.retained_wal import Retention
from pgregent.postgres.queries.slots import HOW_TO_KEEP, LOST_WAL, Slot

RESERVED_BYTES = 2 * MIN_FREE_BYTES
"""The free space that does not count as room for the WAL of a copy."""
LAST_SHARE = 0.05
"""The share of a primary's disk that it keeps free of an absent member's WAL."""
_UNLIMITED = f"max_slot_wal_keep_size does not limit its WAL; {HOW_TO_KEEP}"


@dataclass(frozen=True, slots=True, kw_only=True)
class Owners:
    """Whose slots a server has. All names are those of slots."""

    members: Set[str]
    """The other members for which WAL is retained."""
    downstream: Set[str] = frozenset()
    """Those of them that are meant to stream from this standby."""
    former: Set[str] = frozenset()
    """Those that were kept for a member or because of `slots`, and are not needed any more."""
    keeps_users_slots: bool = True
    """False if nothing limits the WAL that a forgotten slot retains."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Changes:
    """What a server has to do with its slots, in this order."""

    drop: Mapping[str, str] = frozendict()
    """Each slot with the reason."""
    release: Set[str] = frozenset()
    """The slots of members that do not stream from this standby."""
    create: Set[str] = frozenset()
    advance: Set[str] = frozenset()
    """The idle slots that may follow a member which streams from another server."""


def changes_on_primary(config: ServerConfig, slots: Mapping[str, Slot], owners: Owners) -> Changes:
    wanted = {*config.permanent_slots, *(owners.members if config.slots.use_slots else ())}
    idle = _idle(slots)
    lost = {name for name in wanted & idle if slots[name].wal_status == "lost"}
    drop = dict.fromkeys(lost, LOST_WAL)
    for name in _unprotected(config, idle) - wanted:
        if why := _why_not_kept(name, owners):
            drop[name] = why
    return Changes(drop=drop, create=(wanted - slots.keys()) | lost, advance=wanted & idle - lost)


def changes_on_standby(config: ServerConfig, slots: Mapping[str, Slot], owners: Owners) -> Changes:
    idle = _idle(slots)
    return Changes(
        release=_unprotected(config, idle) & set(owners.members - owners.downstream),
        create=owners.downstream - slots.keys() if config.slots.use_slots else frozenset(),
        advance=owners.downstream & idle,
    )


def expiring_on_standby(
    config: ServerConfig, slots: Mapping[str, Slot], owners: Owners, followed: Set[str]
) -> dict[str, str]:
    """Return the slots that a standby drops if they stay as they are for `member_slots_ttl`, each
    with the reason. `followed` are the copies that are compared with their originals."""
    idle = _idle(slots) - owners.downstream
    copies = set(filter(is_copy, idle))
    found = dict.fromkeys(copies - followed, "its original is gone or out of reach")
    for name in _unprotected(config, idle - copies):
        if why := _why_not_kept(name, owners):
            found[name] = why
    return found


def _idle(slots: Mapping[str, Slot]) -> set[str]:
    return {name for name, slot in slots.items() if not slot.active}


def _unprotected(config: ServerConfig, names: set[str]) -> set[str]:
    """Return those of the slots that neither `slots` nor `ignore_slots` nor the archive keeps."""
    if "*" in config.slots.ignored_slots:
        return set()
    return names - config.permanent_slots - config.slots.ignored_slots - {ARCHIVE_SLOT}


def _why_not_kept(name: str, owners: Owners) -> str:
    if name in owners.members or name in owners.former:
        return "it is inactive, and neither a member nor `slots` needs it"
    return "" if owners.keeps_users_slots else f"it is inactive, and {_UNLIMITED}"


def needed_lsn(slots: Mapping[str, Slot], name: str) -> int:
    """Return from where a server with `slots` retains WAL for the member whose slot is `name`; 0 if
    it retains none. A new primary can have both the slot and its copy."""
    both = (slots.get(name), slots.get(copy_name(name)))
    return min((slot.restart_lsn for slot in both if slot and slot.retains_wal), default=0)


def unneeded_copies(
    slots: Mapping[str, Slot], wanted: Set[str], cascaded_lsns: Mapping[str, int]
) -> dict[str, str]:
    """Return the copies of other members' slots than `wanted`, those that have lost WAL, and those
    whose job the member's own slot on this server has taken over. Only a loss has a reason."""
    originals = {copy_name(name): name for name in wanted}
    found: dict[str, str] = {}
    for copy in slots.values():
        if not is_copy(copy.name) or copy.active:
            continue
        name = originals.get(copy.name, "")
        own = slots.get(name)
        reached = max(copy.restart_lsn, cascaded_lsns.get(name, 0))
        if not copy.retains_wal:
            found[copy.name] = LOST_WAL
        elif not name or (own and own.retains_wal and (own.active or own.restart_lsn <= reached)):
            found[copy.name] = ""
    return found


def copies_beyond_room(
    slots: Iterable[Slot], followers: Set[str], retention: Retention, free: int
) -> list[Slot]:
    """Return the copies that retain more WAL than the disk still has room for. So a copy takes at
    most half of the room, and the other half lasts until the next restartpoint, or through a
    failover. `followers` are the slots that count as copies although they have another name."""
    return [
        slot
        for slot in slots
        if (is_copy(slot.name) or slot.name in followers) and _exceeds_room(slot, retention, free)
    ]


def members_beyond_room(
    slots: Iterable[Slot], members: Set[str], retention: Retention, *, free: int, size: int
) -> list[Slot]:
    """Return the members' slots that are about to fill a primary's disk, which has this `size`.

    A full disk stops all writes, whereas a dropped slot costs its member at most a clone. The slot
    stays as long as the checkpoint that removes its WAL would still have room. It also stays if it
    retains so little that something else must be filling the disk.
    """
    if free - RESERVED_BYTES > max(retention.max_wal_size, LAST_SHARE * size):
        return []
    return [
        slot
        for slot in slots
        if (is_copy(slot.name) or slot.name in members)
        and _exceeds_room(slot, retention, free)
        and retention.kept_from - slot.restart_lsn >= RESERVED_BYTES
    ]


def _exceeds_room(slot: Slot, retention: Retention, free: int) -> bool:
    """True if an idle slot alone retains WAL, and more of it than the disk still has room for."""
    return (
        slot.retains_wal
        and not slot.active
        and slot.restart_lsn < retention.kept_from
        and retention.wal_end - slot.restart_lsn > free - RESERVED_BYTES
    )


def still_dropped(
    dropped: Mapping[str, int], needed: Mapping[str, int], replay_lsn: int
) -> dict[str, int]:
    """Return the dropped copies whose consumers have not caught up. A new copy would not help them,
    and would fill the disk again. `dropped` has the replay LSN at each drop, and `needed` the
    position of each copy's original. A drop beyond `replay_lsn` was before a restore."""
    return {name: at for name, at in dropped.items() if 0 < needed.get(name, 0) < at <= replay_lsn}


def copies_after_rewind(
    config: ServerConfig, slots: Iterable[Slot], oldest_lsn: int
) -> dict[str, str]:
    """Return the copies that a rewound server gets, each with the source's slot for it. The WAL of
    that server begins at `oldest_lsn`. It does not know the members yet, so a user's slot can get a
    copy, which `unneeded_copies` soon finds."""
    own = config.slot_of(config.name)
    others = (
        config.slots.physical_slots
        | config.slots.ignored_slots
        | {ARCHIVE_SLOT, own, copy_name(own)}
    )
    found: dict[str, str] = {}
    for slot in sorted(slots, key=lambda slot: slot.restart_lsn):
        is_due = slot.retains_wal and not slot.active and 0 < oldest_lsn <= slot.restart_lsn
        if is_due and slot.name not in others:
            found.setdefault(slot.name if is_copy(slot.name) else copy_name(slot.name), slot.name)
    return found

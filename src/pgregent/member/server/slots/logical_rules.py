"""Decides which logical slots must survive, which are lost, and which consumers to disconnect. It
uses no I/O."""

import re
from collections.abc import Iterable, Mapping, Set
from dataclasses import dataclass

from pgregent.common.utilities.postgresql_versions import Since
from pgregent.common.utilities.wal_names import format_lsn
from pgregent.core.types.observation import Problem
from pgregent.core.types.problem_kinds import CONSUMER_GONE, SLOT_LOST, SLOT_UNPROTECTED
from pgregent.member.server.saved.slot_files import Disconnection, Promotion, Tracked
from pgregent.member.server.server_config import ServerConfig
from pgregent.member.server.settings import SlotSettings
from pgregent.postgres.queries.slots import LogicalSlot

TABLE_SYNC_SLOT = re.compile(r"pg_\d+_sync_\d+_\d+")
"""The short-lived slots that a subscription uses for the initial copy of its tables."""
UNREPORTED_BYTES = 16 << 20
"""Bytes of WAL that an old primary may have sent to consumers without reporting it."""
MAX_DISCONNECTIONS = 3
"""How often a consumer is disconnected in a row without coming back with the `failover` flag."""
RETURN_TIMEOUT = 60.0
"""Seconds after which a consumer that was disconnected and has not returned is reported."""

Slots = Mapping[str, LogicalSlot]


def format_names(names: Iterable[str]) -> str:
    return ", ".join(sorted(names))


def slots_to_preserve(settings: SlotSettings, slots: Slots) -> dict[str, LogicalSlot]:
    """Return those of a primary's logical slots that must survive a failover."""
    return {
        name: slot
        for name, slot in slots.items()
        if slot.confirmed_lsn and not slot.lost and not _is_ignored(settings, slot)
    }


def _is_ignored(settings: SlotSettings, slot: LogicalSlot) -> bool:
    if slot.name in settings.logical_slots:
        return False
    has = {"name": slot.name, "type": "logical", "database": slot.database, "plugin": slot.plugin}
    matched = any(entry.items() <= has.items() for entry in settings.ignore_entries)
    return matched or bool(TABLE_SYNC_SLOT.fullmatch(slot.name))


# --- lost slots --------------------------------------------------------------------------------


@dataclass(frozen=True, slots=True, kw_only=True)
class Missing:
    """The logical slots that a primary lacks."""

    new: frozenset[str]
    """The listed slots that have never existed. Only these are created."""
    lost: frozenset[str]
    """The listed slots that have existed. In a new one, the consumer would skip changes."""
    unreported: frozenset[str]
    """The slots, listed or not, whose loss this member has just found."""


def find_missing(
    *, listed: Set[str], existing: Set[str], recorded: Set[str], before: Tracked, timeline: int
) -> Missing:
    """`recorded` are the listed slots that the database knows to have existed, and `before` is what
    this member knew at its last check, in any role."""
    absent = frozenset(listed) - existing
    lost = absent & (before.names | before.lost | recorded)
    # Without a change of primary, a user has dropped an unlisted slot.
    left_behind = before.names - existing if before.timeline != timeline else frozenset[str]()
    return Missing(new=absent - lost, lost=lost, unreported=(lost - before.lost) | left_behind)


def catching_up(existing: Slots) -> frozenset[str]:
    """Return the slots from which a subscriber's table catches up after its initial copy.

    No standby copies them, because that would cost a restart for each table. An interrupted copy
    begins again with a new slot, but a table that is catching up would get no more rows. So a
    switchover has to wait for these slots, and a failover reports them as lost.
    """
    streamed = (name for name, slot in existing.items() if slot.active and slot.confirmed_lsn)
    return frozenset(filter(TABLE_SYNC_SLOT.fullmatch, streamed))


def loss_incident(names: Iterable[str], timeline: int) -> Problem:
    text = (
        f"logical slots {format_names(names)} were missing on the primary of timeline "
        f"{timeline}: their consumers have lost unread changes, even if a slot of "
        "that name exists again; resynchronize the consumers"
    )
    return Problem(kind=SLOT_LOST, text=text)


def loss_problems(settings: SlotSettings, existing: Slots, lost: Set[str]) -> tuple[Problem, ...]:
    """Return what lasts until the operator has replaced the lost and the invalidated slots."""
    texts: list[str] = []
    if lost:
        texts.append(
            f"the listed logical slots {format_names(lost)} are lost, and are not created again, "
            "because their consumers would skip changes: create them with "
            "pg_create_logical_replication_slot() or CREATE SUBSCRIPTION and resynchronize the "
            "consumers, or remove them from `slots`"
        )
    if invalid := [
        n for n, slot in existing.items() if slot.lost and not _is_ignored(settings, slot)
    ]:
        texts.append(
            f"PostgreSQL has invalidated logical slots {format_names(invalid)} (see "
            "max_slot_wal_keep_size): drop them, create them again, and resynchronize their "
            "consumers"
        )
    return tuple(Problem(kind=SLOT_LOST, text=text) for text in texts)


# --- consumers that wait for the standbys ------------------------------------------------------


def why_none_can_wait(config: ServerConfig, major: int) -> str:
    """Return the remedy if not even a slot's `failover` flag makes its consumer wait, else ""."""
    if major < Since.FAILOVER_SLOTS:
        return f"only PostgreSQL {Since.FAILOVER_SLOTS} and newer can prevent this"
    if not config.slots.use_slots:
        return "set postgresql.use_slots"
    if config.parameters.get("synchronized_standby_slots") == "":
        return "remove synchronized_standby_slots from the parameters"
    return ""


def unsettled(disconnected: Mapping[str, Disconnection], slots: Slots) -> dict[str, Disconnection]:
    """Return the disconnections whose consumers have not yet come back to a slot with the flag."""
    return {
        name: last
        for name, last in disconnected.items()
        if name in slots and not (slots[name].failover and _has_returned(slots[name], last))
    }


def _has_returned(slot: LogicalSlot, last: Disconnection) -> bool:
    return slot.active or slot.confirmed_lsn > last.confirmed_lsn


def may_disconnect(last: Disconnection | None) -> bool:
    return last is None or last.count < MAX_DISCONNECTIONS


def gone_problems(
    disconnected: Mapping[str, Disconnection], slots: Slots, now: float
) -> tuple[Problem, ...]:
    """Report the consumers that have not returned from their disconnection."""
    names = [
        name
        for name, last in unsettled(disconnected, slots).items()
        if now - last.at >= RETURN_TIMEOUT and not _has_returned(slots[name], last)
    ]
    text = (
        f"the consumers of logical slots {format_names(names)} were disconnected so that they "
        "wait for the standbys from now on, and have not reconnected: start them again; a "
        "subscription with disable_on_error needs ALTER SUBSCRIPTION ... ENABLE"
    )
    return (Problem(kind=CONSUMER_GONE, text=text),) if names else ()


def unprotected_problems(reasons: Mapping[str, str]) -> tuple[Problem, ...]:
    """Report the slots whose consumers do not wait, once for each of their `reasons`."""
    problems: list[Problem] = []
    for reason in sorted(set(reasons.values())):
        names = format_names(name for name in reasons if reasons[name] == reason)
        text = (
            f"consumers of logical slots {names} receive commits before the standbys do, so a "
            f"failover can discard commits that they have received; {reason}"
        )
        problems.append(Problem(kind=SLOT_UNPROTECTED, text=text))
    return tuple(problems)


# --- a promotion -------------------------------------------------------------------------------


def first_unsent_lsn(*, fork: int, sent: int) -> int:
    """Return an LSN that no consumer has received from the old primary, which may have written as
    much again since it reported `sent`."""
    return fork + 2 * max(0, sent - fork) + UNREPORTED_BYTES


def discarded_wal_incident(
    noted: Promotion, names: Set[str], *, can_wait: bool, fork: int, skipped: int
) -> Problem | None:
    """Return the report if consumers of the slots `names` may have commits that the promotion has
    discarded. The new primary continues at `skipped`."""
    exposed = names & noted.unprotected if can_wait else names
    # Even `failover` slots wait for nobody while no standby runs.
    if noted.accepts_loss and names:
        text = (
            f"a failover or a restore gave up the WAL after {format_lsn(fork)}: consumers of "
            f"logical slots {format_names(names)} may have received lost commits, and may "
            "miss later ones; compare their data with the primary's"
        )
    elif noted.sent > fork and exposed:
        also = "" if skipped > noted.sent else ", and may miss later ones"
        text = (
            f"a failover discarded WAL from {format_lsn(fork)} to {format_lsn(noted.sent)}: "
            f"consumers of logical slots {format_names(exposed)} may have received discarded "
            f"commits{also}; compare their data with the primary's"
        )
    else:
        return None
    return Problem(kind=SLOT_LOST, text=text)

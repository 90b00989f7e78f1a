"""Detects members that have lost WAL, by the highest position that each is known to have reached.

A member's WAL never shrinks while it keeps its identity (incarnation). If the WAL has shrunk, the
member was restored from a snapshot, or its disk lost synced writes, and it may have acknowledged
commits that it now lacks. So the member gets a new incarnation, as after a rewind: it can keep
streaming, but no election relies on it for earlier commits.

The evidence is the complete records that standbys have flushed, which their primary had flushed
before. A position within a record proves nothing, since recovery discards that record.

Changes: wal.
"""

from pgregent.core.requests import renew_incarnation
from pgregent.core.state import State
from pgregent.core.types.observation import PgState
from pgregent.core.types.record import Record
from pgregent.core.types.register import Incarnation, Position
from pgregent.core.wal.timelines import is_takeover_complete, timeline_at


def note_high_water(state: State, record: Record) -> None:
    """Use a heartbeat record to update the highest WAL position that each member is known to have
    reached. WAL that a standby has flushed also counts for the primary that wrote it."""
    register = state.register
    if register is None or record.register is None:
        return
    if record.register.system_id != register.system_id:
        return
    for identity, position in record.high_water_marks.items():
        raise_high_water(state, identity, position)
    if record.state is not PgState.STANDBY or record.position is None or not record.replay_lsn:
        return
    # WAL of an earlier term, or from another standby, may still be left for a newer timeline.
    is_sealed = record.vote is not None and record.vote.position == record.position
    current = record.position.timeline == record.register.term
    current = current and (is_sealed or record.upstream_timeline == record.register.term)
    lsn = max(
        record.replay_lsn, record.flushed_lsn if current and not record.has_cascaded_wal else 0
    )
    timeline = timeline_at(record.register, record.position.timeline, lsn)
    reached = Position(timeline, lsn)
    raise_high_water(state, record.incarnation.id, reached)
    if timeline != record.position.timeline:
        # Until a promotion is recorded, its timeline may begin earlier than the register says. So
        # this WAL may not be from the primary of the timeline before.
        return
    if record.has_cascaded_wal and not record.upstream_timeline == timeline == record.register.term:
        # Somebody may have promoted manually the standby from which this WAL came, to the timeline
        # that a later term gets.
        return
    for term in register.terms:
        if term.term == timeline:
            raise_high_water(state, term.primary.id, reached)


def note_own_vote(state: State) -> None:
    """When this member votes, record the end of its complete WAL records as a high-water mark, so
    that a loss of WAL in a restart is noticed. A restart cuts the WAL off at any damaged record,
    and no earlier heartbeat may have reported the last commits."""
    register = state.register
    own = state.heartbeats.published
    if own is not None and own.vote is not None:
        note_high_water(state, own)
    if register is None or is_takeover_complete(register):
        return
    # A vote may lie within a torn record, so it is no mark for the run of PostgreSQL that gave it.
    for term in register.terms:
        elected_with = Position(term.parent, term.start)
        if term.by_vote and term.primary == state.me and state.server.highest_vote < elected_with:
            raise_high_water(state, state.me.id, elected_with)


def raise_high_water(state: State, identity: str, position: Position) -> None:
    """Raise the highest WAL position known for one copy of a member's data, `identity`, to
    `position`. If that copy's WAL later ends earlier, it has lost WAL."""
    known = state.wal.high_water.get(identity)
    if known is None or (known is not position and known < position):
        state.wal.high_water[identity] = position


def has_lost_wal(state: State, member: Incarnation, end: Position) -> bool:
    """Whether `end` is below the highest WAL position that `member` is known to have reached."""
    known = state.wal.high_water.get(member.id)
    return known is not None and end < known


def reset_if_wal_lost(state: State, end: Position) -> bool:
    """If this member's WAL, which ends at `end`, was once longer, give the member a new identity,
    so that no election relies on it for earlier commits. Returns whether WAL was lost."""
    if not has_lost_wal(state, state.me, end):
        return False
    state.announce(
        "refused",
        f"this member has lost WAL, which now ends at {end.lsn >> 32:X}/{end.lsn & 0xFFFFFFFF:X} "
        f"on timeline {end.timeline}: it may be a snapshot or the wrong disk, or its disk may "
        "have lost synced writes; failovers no longer rely on it for earlier commits (check the "
        "disk; if it is faulty, replace it, and run `pgregent reinit`)",
    )
    renew_incarnation(state)
    return True

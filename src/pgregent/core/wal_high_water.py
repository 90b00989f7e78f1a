"""How far the log of each member has been, as far as anybody knows.

A log gets no shorter while its member keeps its identity. One that is shorter than it has been was
restored from a snapshot, or its disk lost what it had synced; and the member may have acknowledged
commits that it lacks. So the member gets a new identity, as after a rewind: it can stream on, but
no election relies on its log for earlier commits.

The evidence is the complete records that standbys have flushed, after their primary had done so.
A position within a record proves nothing, since recovery leaves that record out.
"""

from dataclasses import replace

from pgregent.core.rejoin import timeline_at
from pgregent.core.requests import remake
from pgregent.core.state import State
from pgregent.core.types import Incarnation, PgState, Position, Record


def note_proved(state: State, record: Record) -> None:
    """Keep what a member's record proves of its log and of others'."""
    register = state.register
    if register is None or record.register is None:
        return
    if record.register.system_id != register.system_id:
        return
    for identity, position in record.proved.items():
        _note(state, identity, position)
    if record.state is not PgState.STANDBY or record.position is None or not record.replay_lsn:
        return
    # WAL of an earlier term, or from another standby, may still be left for a newer timeline.
    current = record.position.timeline == record.upstream_timeline == record.register.term
    lsn = max(record.replay_lsn, record.flushed_lsn if current and not record.relayed else 0)
    timeline = timeline_at(record.register, record.position.timeline, lsn)
    reached = Position(timeline, lsn)
    _note(state, record.incarnation.id, reached)
    if timeline != record.position.timeline:
        # Until a promotion is recorded, its timeline may begin earlier than the register says. So
        # this WAL may not be from the writer of the timeline before.
        return
    if record.relayed and not record.upstream_timeline == timeline == record.register.term:
        # Somebody may have promoted by hand the standby from which this WAL came, to the timeline
        # that a later term gets.
        return
    for term in register.terms:
        if term.term == timeline:
            _note(state, term.writer.id, reached)


def _note(state: State, identity: str, position: Position) -> None:
    known = state.proved.get(identity)
    if known is None or known < position:
        state.proved[identity] = position


def is_short(state: State, member: Incarnation, end: Position) -> bool:
    """Whether a log that ends there is shorter than this member's has been."""
    known = state.proved.get(member.id)
    return known is not None and end < known


def disown_if_short(state: State, end: Position) -> bool:
    """Give up this member's identity if its log, which ends there, has been longer."""
    if not is_short(state, state.me, end):
        return False
    state.announce(
        "refused",
        f"its log ends at {end.lsn:X} on timeline {end.timeline}, and was longer before: it was "
        "restored from a snapshot, or its disk lost synced data; no election relies on it for "
        "earlier commits (if the disk is at fault, copy the data again: `pgregent reinit`)",
    )
    # Without `promoted`, the member would seem to have been promoted by hand.
    state.durable = replace(
        remake(state.durable, state.durable.stage), promoted=state.durable.promoted
    )
    state.server.vote = None
    return True

"""Prefers a new primary that has the logical slots: elsewhere their consumers miss changes."""

from collections.abc import Mapping

from pgregent.core.preference import awaited_voters, can_wait_for_better, passed_over
from pgregent.core.reasons import Reason
from pgregent.core.state import State
from pgregent.core.types.record import Record, Vote
from pgregent.core.types.register import Incarnation, Register


def missing_slots(state: State, record: Record) -> tuple[str, ...]:
    """This primary's logical slots of which the standby has no usable copy."""
    needed = state.postgres.logical_slots
    if record.logical_slots is None:
        # An older release says only whether it lacks any.
        return () if record.priority > 0 else needed
    return tuple(slot for slot in needed if slot not in record.logical_slots)


def slots_refusal(state: State, candidates: list[Record]) -> str:
    """Why a switchover to any of these would lose a logical slot; empty if one has them all."""
    missing = {record.incarnation.name: missing_slots(state, record) for record in candidates}
    if not missing or not all(missing.values()):
        return ""
    lacks = "; ".join(
        f"{name} has no usable copy of logical slot {', '.join(slots)}"
        for name, slots in missing.items()
    )
    return Reason(
        "slot_missing",
        f"{lacks}, so its consumer would miss changes; wait until the slot is copied (the "
        "consumer may have to read first), or list it under ignore_slots",
    )


def prefer_slots(
    state: State, register: Register, cast: Mapping[Incarnation, Vote]
) -> Mapping[Incarnation, Vote]:
    """The votes, with those that lack logical slots made ineligible while the election is young and
    another candidate has the slots. That one then streams the WAL that it lacks."""
    lacking = {m for m, vote in cast.items() if vote.eligible and vote.priority == 0}
    if not lacking or not can_wait_for_better(state, register):
        return cast
    voted = any(vote.eligible and vote.priority > 0 for vote in cast.values())
    if not voted and not awaited_voters(state, cast):
        return cast
    return passed_over(cast, lacking, "copies of logical slots are missing")


def sent_by_earlier_primaries(state: State, timeline: int) -> int:
    """The furthest LSN that the primaries of `timeline`, from which the new one forks, and of later
    ones have reported. Logical consumers may have received WAL up to there."""
    ends = (peer.primary_wal_end for peer in state.peers.values())
    return max((end.lsn for end in ends if end is not None and end.timeline >= timeline), default=0)

"""An election waits for a while for a candidate that is better than one that could win."""

from collections.abc import Mapping
from dataclasses import replace

from pgregent.core.state import State
from pgregent.core.timing import FAILOVER_TIME
from pgregent.core.types.observation import PgState
from pgregent.core.types.record import Record, Vote
from pgregent.core.types.register import Incarnation, Register


def can_wait_for_better(state: State, register: Register) -> bool:
    """Whether the election still waits for a better candidate."""
    return state.now - state.dcs.register_seen_at < FAILOVER_TIME + register.longest_lease


def awaited_voters(state: State, cast: Mapping[Incarnation, Vote]) -> list[Record]:
    """The running, eligible standbys with the slots, perhaps this one, that have yet to vote."""
    return [
        record
        for record in (state.heartbeats.published, *state.recent_records())
        if record is not None
        and record.incarnation not in cast
        and record.state is PgState.STANDBY
        and record.eligible
        and record.dcs_ok
        and not record.leaving
        and record.priority > 0
    ]


def passed_over(
    cast: Mapping[Incarnation, Vote], members: set[Incarnation], reason: str
) -> Mapping[Incarnation, Vote]:
    """The votes, with those of `members` made ineligible."""
    return {**cast, **{m: replace(cast[m], eligible=False, reason=reason) for m in members}}

"""Lets an election wait briefly for a preferred candidate, although another could win already."""

from collections.abc import Mapping
from dataclasses import replace

from pgregent.core.state import State
from pgregent.core.timing import FAILOVER_TIME
from pgregent.core.types.observation import PgState
from pgregent.core.types.record import Record, Vote
from pgregent.core.types.register import Incarnation, Register


def can_wait_for_better(state: State, register: Register) -> bool:
    """Whether the election is recent enough to keep waiting for a preferred candidate, although
    another standby could win already. The limit is FAILOVER_TIME plus any lease of the old
    primary."""
    return state.now - state.dcs.register_seen_at < FAILOVER_TIME + register.longest_lease


def awaited_voters(state: State, cast: Mapping[Incarnation, Vote]) -> list[Record]:
    """The standbys whose votes are worth waiting for: they have not voted yet, could become the
    primary, and have the logical replication slots. This member may be among them."""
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
    """A copy of the votes in which `members` still count as voters, but cannot win, for
    `reason`."""
    return {**cast, **{m: replace(cast[m], eligible=False, reason=reason) for m in members}}

"""Prefers a new primary that can open soon: a standby is promoted only once it has replayed."""

from collections.abc import Iterable, Mapping

from pgregent.core.preference import awaited_voters, can_wait_for_better, passed_over
from pgregent.core.state import State
from pgregent.core.types.record import Record, Vote
from pgregent.core.types.register import Incarnation, Register

BACKLOG = 16 << 20
"""Bytes of WAL whose replay takes longer than fetching the last commits from another standby."""


def is_behind(record: Record, others: Iterable[Record]) -> bool:
    """Whether one of the `others` has replayed much more of the same timeline."""
    return any(
        other.replay_lsn - record.replay_lsn > BACKLOG
        for other in others
        if _timeline(other) == _timeline(record) != 0
    )


def _timeline(record: Record) -> int:
    """The timeline of its end of WAL; 0: unknown. A voter reports no end while it catches up."""
    end = record.position or (record.vote.position if record.vote else None)
    return end.timeline if end else 0


def backlog(record: Record) -> int:
    """Bytes of WAL that this standby has received and not replayed."""
    return max(0, record.position.lsn - record.replay_lsn) if record.position else 0


def prefer_replayed(
    state: State, register: Register, cast: Mapping[Incarnation, Vote]
) -> Mapping[Incarnation, Vote]:
    """The votes, with those far behind in replay made ineligible while the election is young. The
    candidate that is ahead then streams the WAL that it lacks."""
    if not can_wait_for_better(state, register):
        return cast
    heard = (state.heartbeats.published, *state.recent_records())
    able = [r for r in heard if r and r.incarnation in cast and cast[r.incarnation].eligible]
    rivals = [*able, *awaited_voters(state, cast)]
    behind = {record.incarnation for record in able if is_behind(record, rivals)}
    return passed_over(cast, behind, "WAL replay is far behind")

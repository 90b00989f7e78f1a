"""Prefers a candidate with little WAL to replay, since a promotion has to wait for the replay."""

from collections.abc import Iterable, Mapping

from pgregent.core.fitness.preference import awaited_voters, can_wait_for_better, passed_over
from pgregent.core.state import State
from pgregent.core.types.record import Record, Vote
from pgregent.core.types.register import Incarnation, Register

BACKLOG = 16 << 20
"""A candidate whose replay is more than this many bytes behind another's is passed over. Replaying
that much usually takes longer than letting the other candidate fetch the last commits."""


def is_behind(record: Record, others: Iterable[Record]) -> bool:
    """Whether the standby with the heartbeat `record` is more than BACKLOG bytes behind one of the
    `others` in replaying the same timeline."""
    return any(
        other.replay_lsn - record.replay_lsn > BACKLOG
        for other in others
        if _timeline(other) == _timeline(record) != 0
    )


def _timeline(record: Record) -> int:
    """The timeline on which the member's WAL ends; 0: unknown. A voter reports no position while it
    fetches WAL from another voter, so the position in its vote is used then."""
    end = record.position or (record.vote.position if record.vote else None)
    return end.timeline if end else 0


def backlog(record: Record) -> int:
    """Bytes of WAL that this standby has received and not replayed."""
    return max(0, record.position.lsn - record.replay_lsn) if record.position else 0


def prefer_replayed(
    state: State, register: Register, cast: Mapping[Incarnation, Vote]
) -> Mapping[Incarnation, Vote]:
    """Return the votes, with candidates that are far behind in WAL replay marked ineligible. A
    candidate that has replayed more can then fetch any WAL that it lacks, and win. The preference
    ends when the election has taken too long."""
    if not can_wait_for_better(state, register):
        return cast
    heard = (state.heartbeats.published, *state.recent_records())
    able = [r for r in heard if r and r.incarnation in cast and cast[r.incarnation].eligible]
    rivals = [*able, *awaited_voters(state, cast)]
    behind = {record.incarnation for record in able if is_behind(record, rivals)}
    return passed_over(cast, behind, "WAL replay is far behind")

"""What a switchover waits for while the primary still accepts writes: a candidate that has replayed
nearly all WAL, and a checkpoint that leaves little for the shutdown to write.

Changes: operations.
"""

from pgregent.core.requests import begin_checkpoint
from pgregent.core.state import State
from pgregent.core.state.operations import SwitchingOver
from pgregent.core.synchronous.sync_sets import application_names
from pgregent.core.timing import CATCH_UP_LIMIT, CLIENT_WAIT, RECENT_CHECKPOINT

MAX_LAG = 16 << 20
"""Bytes of WAL by which the candidate's replay may normally lag when a switchover stops the
primary. The limit is no lower because a bulk load flushes that much at a time."""
MAX_CHECKPOINTS = 3
RECENT_WAL = 1 << 20
"""A switchover repeats its checkpoint only if more than this many bytes of WAL have been written,
and RECENT_CHECKPOINT seconds have passed, since the last checkpoint began."""


def replay_lsns(state: State) -> dict[str, int]:
    """The replay LSN of each other member: the higher of the values in its heartbeat and in this
    primary's pg_stat_replication. The view is fresher, but omits cascading standbys."""
    found: dict[str, int] = {}
    for name, peer in state.peers.items():
        if (record := peer.record) is not None:
            names = application_names(state, record.incarnation)
            senders = (w for w in state.postgres.walsenders if w.application_name.lower() in names)
            found[name] = max([record.replay_lsn, *(sender.replay_lsn for sender in senders)])
    return found


def is_overdue(state: State, switchover: SwitchingOver) -> bool:
    """Whether the switchover has used up the time that it allows the candidate to catch up."""
    return state.now - switchover.since > CATCH_UP_LIMIT


def lag_to_wait_for(state: State, switchover: SwitchingOver, name: str) -> int:
    """Bytes of WAL that the candidate `name` has yet to replay; 0 if the switchover need not wait.
    Under a bulk load it may never catch up, so after CATCH_UP_LIMIT any lag is accepted that it can
    replay within CLIENT_WAIT at its speed so far."""
    replayed = replay_lsns(state)[name]
    allowed = float(MAX_LAG)
    if is_overdue(state, switchover):
        progress = replayed - switchover.first_replayed.get(name, replayed)
        allowed = max(allowed, progress / (state.now - switchover.since) * CLIENT_WAIT)
    lag = _wal_end(state) - replayed
    return lag if lag > allowed else 0


def plan_checkpoint(state: State, switchover: SwitchingOver) -> None:
    """Request a checkpoint before a switchover unless one is recent, so that the shutdown has
    little to write. Under load this repeats a few times: each checkpoint only has to write the
    buffers that were changed during the previous one."""
    old = state.now - switchover.checkpoint_at > RECENT_CHECKPOINT
    old = old and _wal_end(state) - switchover.checkpoint_lsn > RECENT_WAL
    if old and switchover.checkpoints < MAX_CHECKPOINTS and not is_overdue(state, switchover):
        switchover.checkpointed = False
    if not switchover.checkpointed and begin_checkpoint(state):
        switchover.checkpoints += 1
        switchover.checkpoint_lsn = _wal_end(state)
        switchover.checkpoint_at = state.now


def _wal_end(state: State) -> int:
    position = state.postgres.position
    return position.lsn if position is not None else 0

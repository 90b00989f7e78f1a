"""Decides who completes the WAL archive when a member exits or hands over.

A member that has been promoted archives all WAL from before its timeline, at the latest when it
exits itself. Until then nobody does, so a former primary must not leave before it knows. WAL that
has diverged from the successor's does not belong in the archive.
"""

from enum import Enum, auto

from pgregent.core.state import State
from pgregent.core.types.observation import PgState
from pgregent.core.wal.timelines import fork_from

SILENT_ARCHIVER_S = 60.0
"""Seconds for which a member's archive_command may outlast the heartbeats that have reported it."""


class Duty(Enum):
    """Who archives the WAL that this member's stopped server has left."""

    THIS_MEMBER = auto()
    SUCCESSOR = auto()
    UNDECIDED = auto()
    """Another member is about to be promoted, but may still be stopped before that."""


def archive_duty(state: State, heard_timeline: int) -> Duty:
    """Decide who archives the WAL that this member has left. `heard_timeline` is the newest
    timeline on which a peer has reported WAL. A peer that has stopped since then no longer reports
    it."""
    register = state.register
    if register is None or register.is_standby_cluster or state.is_primary:
        return Duty.THIS_MEMBER
    fork = fork_from(register, state.postgres.disk_timeline)
    has_diverged = fork is not None and 0 < fork.start <= state.postgres.checkpoint_lsn
    if heard_timeline >= register.term or has_diverged:
        return Duty.SUCCESSOR
    record = state.recent_record(register.primary.name)
    if record is None or (record.leaving and record.state is PgState.STOPPED):
        return Duty.THIS_MEMBER
    return Duty.UNDECIDED


def awaits_former_archiver(state: State) -> bool:
    """Whether this new primary leaves the WAL of earlier timelines to a former primary that may
    still be archiving. Two commands that write one file at once could damage it. That member's
    agent ends a command that hangs, so only its silence needs a limit."""
    return any(
        peer.record is not None
        and peer.record.is_exiting
        and state.silent_for(name) < SILENT_ARCHIVER_S
        for name, peer in state.peers.items()
    )


def must_stay(state: State, duty: Duty) -> bool:
    """Whether an agent that wants to exit has to wait for a running archive_command: for its own
    server's, which the successor learns of only from heartbeats, or for a former primary's before
    it archives the same files itself."""
    if duty is Duty.THIS_MEMBER:
        return any(record.is_exiting for record in state.recent_records())
    return state.postgres.is_exiting

"""What a standby's agent knows about the writes on the primary.

A heartbeat shows that the primary's agent runs, but its PostgreSQL may hang. Without heartbeats,
PostgreSQL may still commit. So WAL that arrives and answered probes count too.
"""

from math import inf

from pgregent.common.ports.postgres import DISK_PROBE_EVERY
from pgregent.core.events import Event, PeerHeard, Probed
from pgregent.core.fitness.health import last_wal_from_primary
from pgregent.core.state import State
from pgregent.core.timing import HEARTBEAT, POLL_EVERY, RESPONSE_GAP, SLOW_HEARTBEAT
from pgregent.core.types.observation import PgState
from pgregent.core.types.operation_kinds import SWITCHOVER
from pgregent.core.types.record import Record
from pgregent.core.types.register import Register
from pgregent.member.history.decisions.stop import Cause, Stop

ANSWER_AGE = 2 * POLL_EVERY + HEARTBEAT
"""The highest `answered_ago` of a sound server: an answer counts as of the poll before it."""
REPORT_DELAY = 2 * POLL_EVERY + SLOW_HEARTBEAT
"""The longest time until another standby's heartbeat shows WAL that it has received."""


class OtherPrimary:
    """Follows the primary until this member replaces it. `before` is what was known already."""

    def __init__(self, before: Stop) -> None:
        self._worked_at = before.earliest
        self._wal_at = -inf
        self._reported: Stop | None = before
        """What the primary's heartbeats say; None while the last one has reported no fault."""
        self._answered_at = -inf
        self._answer_heard_at = -inf
        """When PostgreSQL last answered the primary's agent, and when a heartbeat first said so."""
        self._unanswered_at = inf
        """When the first probe began that has failed since writes last worked."""

    @property
    def stop(self) -> Stop:
        """When writes stopped, if they have."""
        if (reported := self._reported) is None:
            return Stop(earliest=self._worked_at, latest=self._unanswered_at, cause=Cause.SILENCE)
        if reported.cause not in (Cause.HANG, Cause.DISK, Cause.DOWN):
            return reported
        # The primary's agent can only estimate these, whereas WAL arrives with each commit.
        earliest = max(reported.earliest, self._wal_at)
        return Stop(earliest=earliest, latest=max(earliest, reported.latest), cause=reported.cause)

    def observe(self, state: State, register: Register, event: Event) -> None:
        """Take note of the core's last step."""
        if isinstance(event, PeerHeard) and event.record.incarnation == register.primary:
            self._note_heartbeat(state, register, event.record)
        if state.in_election:
            self._note_commit_missed_while_frozen(state)
            if state.server.vote is not None and not _is_asynchronous(register):
                self._unanswered_at = min(self._unanswered_at, state.server.voted_at)
            return
        self._wal_at = max(self._wal_at, last_wal_from_primary(state, register))
        if self._reported is not None:
            return
        self._note_working(self._wal_at)
        self._note_commit_missed_while_frozen(state)
        match event:
            case Probed(name=name, asked_at=asked_at) if name == register.primary.name:
                # An asynchronous primary that is only cut off commits until its lease ends.
                if event.answered:
                    self._note_working(asked_at)
                elif event.refused or not _is_asynchronous(register):
                    self._unanswered_at = min(self._unanswered_at, max(asked_at, self._worked_at))
            case PeerHeard(record) if record.streaming and record.upstream == register.primary.name:
                self._note_other_standby(state, record)
            case _:
                pass

    def _note_working(self, at: float) -> None:
        self._worked_at = max(self._worked_at, at)
        if at > self._unanswered_at:
            self._unanswered_at = inf

    def _note_other_standby(self, state: State, record: Record) -> None:
        """If only this member is cut off from the primary, the others' WAL still grows."""
        advanced_at = state.peer(record.incarnation.name).advanced_at
        if advanced_at - state.agent.awake_since > RESPONSE_GAP:
            self._note_working(advanced_at - REPORT_DELAY)

    def _note_commit_missed_while_frozen(self, state: State) -> None:
        """The time of the last replayed commit is from the primary's clock, so it is used only for
        a period in which this agent has seen nothing."""
        awake_since = state.agent.awake_since
        if self._worked_at < awake_since - RESPONSE_GAP and state.postgres.replayed_at:
            committed_at = state.postgres.replayed_at - state.epoch + state.now
            self._note_working(min(awake_since, committed_at))

    def _note_heartbeat(self, state: State, register: Register, record: Record) -> None:
        agent = state.agent
        if state.now - agent.awake_since < HEARTBEAT and agent.frozen_for > RESPONSE_GAP:
            return  # It may have waited in a buffer for as long as this agent was frozen.
        if state.now - record.answered_ago > self._answered_at + POLL_EVERY / 2:
            self._answered_at = state.now - record.answered_ago
            self._answer_heard_at = state.now
        found = _reported_stop(record, state.now, self._worked_at, self._answer_heard_at)
        if found is None and not register.electing:
            self._reported = None
            self._note_working(state.now)
        elif found is not None and self._reported is None:
            latest = min(found.latest, self._unanswered_at)
            self._reported = Stop(earliest=found.earliest, latest=latest, cause=found.cause)


def _is_asynchronous(register: Register) -> bool:
    return bool(register.sync_sets) and register.sync_set.k == 0


def _reported_stop(
    record: Record, now: float, worked_at: float, answer_heard_at: float
) -> Stop | None:
    """What the primary's heartbeat says against its writes; None if there is nothing."""
    if record.suspended:
        return Stop(earliest=worked_at, latest=now, cause=Cause.SUSPENDED)
    if record.is_stopping or not (record.serving or record.admits_clients):
        return Stop(earliest=worked_at, latest=now, cause=_why_not_serving(record))
    if record.answered_ago > ANSWER_AGE:
        # The next poll got no answer. An answer that closely follows another may have gone unseen.
        answered_at = now - record.answered_ago
        latest = max(answer_heard_at + POLL_EVERY, answered_at + ANSWER_AGE)
        return Stop(earliest=answered_at, latest=latest, cause=Cause.HANG)
    if record.stalled and not record.sessions_fail:
        return Stop(earliest=now - DISK_PROBE_EVERY - ANSWER_AGE, latest=now, cause=Cause.DISK)
    if record.blocked_for:
        # That number is rounded down, and the agent needs two polls to notice a waiting commit.
        latest = now - record.blocked_for
        return Stop(earliest=latest - 1 - ANSWER_AGE, latest=latest, cause=Cause.COMMITS_BLOCKED)
    return None


def _why_not_serving(record: Record) -> Cause:
    if record.leaving:
        return Cause.SHUTDOWN
    if record.operation == SWITCHOVER:
        return Cause.SWITCHOVER
    return Cause.EXIT if record.state is PgState.STOPPED else Cause.OTHER

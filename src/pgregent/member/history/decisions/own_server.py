"""What the primary's agent knows about the writes on its own server."""

from dataclasses import replace
from math import inf

from pgregent.common.ports.postgres import DISK_PROBE_EVERY
from pgregent.core.events import Event, SuspensionChanged
from pgregent.core.fencing.lease import has_lease
from pgregent.core.fitness.health import silent_since
from pgregent.core.heartbeats.heartbeat import serving
from pgregent.core.state import State
from pgregent.core.timing import GUARD_TIME, POLL_EVERY, RESPONSE_GAP, RESPONSE_TIMEOUT
from pgregent.core.types.observation import PgState
from pgregent.core.types.register import Position
from pgregent.member.history.decisions.stop import Cause, Stop

HUNG_AFTER = RESPONSE_TIMEOUT + 1.5 * POLL_EVERY
"""The least silence at the end of a poll that has got no answer. A poll that is only late, as on a
busy machine, leaves the silence below this."""


class OwnServer:
    """Follows a primary from the step in which it opens to clients. While `stop` is set, writes are
    known to have failed until `failed_at`, and may have worked again from `resumed_at` on."""

    def __init__(self, state: State) -> None:
        self.stop: Stop | None = None
        self.failed_at = -inf
        self.resumed_at = inf
        self.worked_at = state.now
        self._began_at = state.now
        self._stepped_at = state.now
        self._guard_acts_at = inf
        self._queries = (state.now, state.now, state.now)
        """When the last three answered polls began, oldest first."""
        self._position: Position | None = state.postgres.position
        self._wal_grew_after = state.now

    def observe(self, state: State, event: Event) -> None:
        """Take note of the core's last step."""
        self._note_poll(state)
        if (found := self._present_stop(state)) is not None:
            self._note_stop(found)
            is_polled = found.cause in (Cause.HANG, Cause.DISK, Cause.COMMITS_BLOCKED)
            self.failed_at = state.server.observed_at if is_polled else state.now
            self.resumed_at = inf
        else:
            if state.now - self._stepped_at >= RESPONSE_GAP:
                self._note_stop(Stop(earliest=self.worked_at, latest=inf, cause=Cause.STALL))
            if self.stop is None:
                self.worked_at = state.now
            else:
                self.resumed_at = min(self.resumed_at, state.now)
        if isinstance(event, SuspensionChanged) and event.resumed_after:
            self._note_suspension(state.now - event.resumed_after, state.now)
        self._stepped_at = state.now
        times = (state.server.deadline, state.server.short_lease.suspend_at)
        self._guard_acts_at = min((at for at in times if at is not None and at > -inf), default=inf)

    @property
    def has_recovered(self) -> bool:
        """Whether the cause of `stop` has ended, and the server has answered a poll since."""
        if self.stop is None or self.resumed_at == inf:
            return False
        is_stall = self.stop.cause is Cause.STALL
        return self._queries[-1] >= (self.resumed_at if is_stall else self.failed_at)

    def forget_stop(self, now: float) -> None:
        """Begin again after a recovery. No later stop can have begun before it."""
        self._began_at = self.resumed_at
        self.worked_at = now
        self.stop = None
        self.resumed_at = inf

    def _note_poll(self, state: State) -> None:
        """Note when a newly answered poll began, and whether the WAL has grown since the last."""
        postgres = state.postgres
        if postgres.state is not PgState.PRIMARY or postgres.queried_at <= self._queries[-1]:
            return
        if postgres.position != self._position:
            self._position = postgres.position
            self._wal_grew_after = self._queries[-1]
        self._queries = (*self._queries[1:], postgres.queried_at)

    def _note_stop(self, found: Stop) -> None:
        """Take a sign that writes have stopped into account. The first sign dates the stop."""
        if self.stop is None:
            earliest = max(found.earliest, self._began_at)
        elif self.stop.cause is Cause.STALL:
            # An agent that was frozen knows neither whether writes stopped, nor why. So the next
            # sign supplies the cause and the latest time, and only the earliest time stays.
            earliest = self.stop.earliest
        else:
            return
        self.stop = replace(found, earliest=earliest, latest=max(found.latest, earliest))

    def _note_suspension(self, began: float, now: float) -> None:
        """Take the guard's report into account that it had suspended the server since `began`."""
        exact = Stop(earliest=began, latest=began, cause=Cause.SUSPENDED)
        known = self.stop
        if known and known.cause is Cause.SUSPENDED and began <= known.latest + 2 * GUARD_TIME:
            # A guard that has acted in time shows that the host was not frozen. So PostgreSQL ran
            # until then, even if its agent did not, and the exact time replaces the estimate.
            self.stop = None
        self._note_stop(exact)
        self.failed_at = self.resumed_at = now

    def _present_stop(self, state: State) -> Stop | None:
        """Return why and since when writes do not work in this state; None if they work."""
        if self._guard_acts_at <= state.now:
            return Stop(earliest=self.worked_at, latest=self._guard_acts_at, cause=Cause.SUSPENDED)
        if state.is_suspended or not serving(state):
            return Stop(earliest=self.worked_at, latest=state.now, cause=_why_not_serving(state))
        before_last, last_but_one, last = self._queries
        observed_at = state.server.observed_at
        is_unanswered = observed_at - max(last, state.agent.awake_since) >= RESPONSE_TIMEOUT
        is_silent = is_unanswered and observed_at - silent_since(state) >= HUNG_AFTER
        if is_silent and not _is_still_committing(state):
            return Stop(earliest=last, latest=last + POLL_EVERY, cause=Cause.HANG)
        fault = state.postgres.fault
        if fault is not None and fault.of_disk and fault.seconds >= RESPONSE_TIMEOUT:
            latest = observed_at - fault.seconds
            earliest = max(self._wal_grew_after, latest - DISK_PROBE_EVERY - POLL_EVERY)
            return Stop(earliest=earliest, latest=latest, cause=Cause.DISK)
        if state.server.blocked_since > state.now:
            return None
        if state.postgres.commit_waits:  # The last two polls have found the same commit waiting.
            return Stop(earliest=before_last, latest=last_but_one, cause=Cause.COMMITS_BLOCKED)
        is_stuck = any(last - at > RESPONSE_GAP for _, at in state.server.unconfirmed.values())
        earliest = last_but_one - (RESPONSE_GAP + POLL_EVERY if is_stuck else 0.0)
        return Stop(earliest=earliest, latest=last, cause=Cause.COMMITS_BLOCKED)


def _why_not_serving(state: State) -> Cause:
    """Return why a primary does not serve its clients."""
    operations = state.operations
    planned = (
        (operations.upgrade, Cause.UPGRADE),
        (operations.leaving, Cause.SHUTDOWN),
        (operations.switchover or operations.demotion, Cause.SWITCHOVER),
        (operations.restart, Cause.RESTART),
    )
    for operation, cause in planned:
        if operation is not None and operation.holding:
            return cause
    if state.stopped:
        return Cause.EXIT
    if state.is_suspended or (state.is_primary and not has_lease(state)):
        return Cause.SUSPENDED
    return Cause.HANG if state.postgres.state is PgState.UNKNOWN else Cause.OTHER


def _is_still_committing(state: State) -> bool:
    """Whether this primary's postmaster runs, and a standby has just reported new WAL."""
    advances = any(state.now - peer.advanced_at < RESPONSE_GAP for peer in state.peers.values())
    return advances and state.postgres.postmaster_runs

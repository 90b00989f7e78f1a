"""What follows when the guard suspends a primary's server, at the end of either lease.

Changes: server.
"""

from pgregent.core.lease import has_deadline_passed, lease_duration
from pgregent.core.state import State
from pgregent.core.timing import RESPONSE_GAP


def note_resumption(state: State, suspended_for: float, lease: str) -> None:
    """Report a suspension that the renewal of `lease` has ended."""
    if suspended_for:
        state.server.resumed_at = state.now
        state.announce(
            "suspended",
            f"PostgreSQL was suspended for {suspended_for:.2f} s to prevent split brain, "
            f"because the {lease} was not renewed in time",
        )


def has_short_lease_expired(state: State) -> bool:
    """Whether the last time that this agent sent its guard has passed."""
    at = state.server.short_lease.suspend_at
    return at is not None and float("-inf") < at <= state.now


def is_suspended(state: State) -> bool:
    """Whether a suspension explains why this primary's server does not respond: it did respond when
    the expired lease was last renewed."""
    lease, register = state.server.short_lease, state.register
    if state.now - state.server.resumed_at < RESPONSE_GAP:
        return True
    renewals: list[float] = []
    if lease.suspend_at is not None and lease.suspend_at <= state.now:
        renewals.append(lease.suspend_at - lease.seconds)
    if state.process.deadline is not None and register is not None and has_deadline_passed(state):
        renewals.append(state.process.deadline - lease_duration(state, register))
    return any(state.postgres.answered_at >= at - RESPONSE_GAP for at in renewals)


def unresponsive_for(state: State) -> float:
    """Seconds for which the server could have responded, and has not."""
    if has_short_lease_expired(state) or has_deadline_passed(state):
        return 0.0
    return max(0.0, state.now - _silent_since(state))


def discount_freeze(state: State, seconds: float) -> None:
    """Note that this agent did not run, and so asked its server nothing. Earlier silence still
    counts, or an agent that often stalls would never report a server that hangs."""
    state.server.silent_since = _silent_since(state) + seconds


def _silent_since(state: State) -> float:
    return max(state.postgres.answered_at, state.server.resumed_at, state.server.silent_since)

"""Tells the guard, PostgreSQL's parent process, when to suspend the server, and handles the guard's
reports of suspensions.

A suspension keeps a primary that may have been replaced from serving clients.

Changes: server.
"""

from pgregent.core.effects import Start, Stop
from pgregent.core.events import SuspensionChanged
from pgregent.core.fencing.lease import has_lease, renew_deadline, send_deadline
from pgregent.core.fencing.short_lease import renew_short_lease, send_suspend_at
from pgregent.core.state import State
from pgregent.core.types.observation import PgState


def instruct_guard(state: State) -> None:
    """Tell the guard for how long PostgreSQL may run. A standby has no deadline. The primary may
    run until its lease or its short lease ends, whether or not the server responds. Any other
    server, such as a replaced primary, keeps the deadlines that the guard already has."""
    register = state.register
    server = state.server
    running = state.postgres.state
    server.short_lease.holders = ()
    if register is None or register.term == 0:
        return
    if running is not PgState.UNKNOWN:
        server.is_standby = running is PgState.STANDBY or state.postgres.starts_as_standby
    if state.durable.promoting or state.postgres.damaged_wal:
        # A standby with damaged WAL cannot complete a promotion, so its deadline can be lifted. If
        # the guard stopped it, it would no longer know how much WAL it has confirmed.
        server.may_be_promoted = bool(state.durable.promoting)
    is_promoted = register.term in (state.durable.promoting, state.durable.promoted)
    if isinstance(state.running_effect, Start):
        if state.is_primary and state.running_effect.sync_set is not None:
            renew_deadline(state, register)
    elif server.is_standby and not server.may_be_promoted:
        if running is not PgState.UNKNOWN and not isinstance(state.running_effect, Stop):
            send_suspend_at(state, None)
            send_deadline(state, None)
    elif state.is_primary and not state.stopped and (is_promoted or running is PgState.PRIMARY):
        renew_short_lease(state, register)
        renew_deadline(state, register)


def handle_suspension(state: State, event: SuspensionChanged) -> None:
    state.server.suspended_at = state.now if event.is_suspended else float("inf")
    if event.resumed_after:
        state.server.resumed_at = state.now
        state.announce(
            "suspended",
            f"PostgreSQL was suspended for {event.resumed_after:.2f} s to prevent split brain, "
            "because its lease was not renewed in time",
        )


def explain_suspension(state: State) -> None:
    """Begin this member's status text with the reason why PostgreSQL is suspended."""
    if not state.is_primary or state.in_election:
        text = "PostgreSQL is suspended to prevent split brain"
    elif has_lease(state) and not state.settings.has_watchdog:
        text = "the short lease has expired: PostgreSQL is suspended until all standbys respond, "
        text += "or the DCS accepts a write"
    else:
        text = "the lease has expired: PostgreSQL is suspended until the DCS or standbys respond"
    adds_nothing = state.why.code in ("primary", "suspended", "unresponsive")
    state.explain("suspended", text if adds_nothing else f"{text}; meanwhile: {state.why}")

"""What an operator can do about a silent primary that the standbys still wait for."""

from pgregent.core.failover.damping import is_damped
from pgregent.core.failover.futility import is_failover_futile
from pgregent.core.reports.tolerance import silence_timeout
from pgregent.core.state import State
from pgregent.core.timing import asynchronous_lease
from pgregent.core.types.register import Register


def _has_silent_primary(state: State, register: Register) -> bool:
    if not register.sync_sets or register.primary.name == state.me.name:
        return False
    return state.recent_record_or_dcs(register.primary.name) is None


def outdated_timeout(state: State) -> str:
    """A sentence that says that a silent asynchronous primary has another timeout than is set now;
    empty if that is not so. The standbys have to wait for the lease that this primary knows."""
    register = state.register
    if register is None or not _has_silent_primary(state, register):
        return ""
    if register.sync_set.lease in (0.0, asynchronous_lease(state.settings)):
        return ""
    return (
        f"{register.primary.name} is silent and cannot learn of a new timeout, so its old one of "
        f"{silence_timeout(state):.0f} s still counts"
    )


def advice_on_silence(state: State, register: Register) -> list[str]:
    """Why the wait for a silent primary is as long as it is, and how to shorten it."""
    if not _has_silent_primary(state, register):
        return []
    if register.sync_set.asynchronous:
        return [outdated] if (outdated := outdated_timeout(state)) else []
    is_extended = silence_timeout(state) <= state.settings.damped_timeout
    if is_extended and is_failover_futile(state):
        return [
            "no successor could commit without it, unless you run `pgregent edit-config --set "
            "synchronous_mode_strict=false`"
        ]
    if is_extended and is_damped(state):
        return ["failovers are damped; see docs/troubleshooting.md#failovers-are-damped"]
    if state.settings.failover_timeout > state.settings.suspect_after:
        return [
            "to replace it sooner, lower the timeout with `pgregent edit-config --set "
            "failover_timeout=SECONDS`"
        ]
    return []

"""Reads from a member's status how an operation has ended, for commands and the page."""

from pgregent.common.messages.status import Status
from pgregent.core.errors import Unavailable


def has_restarted(status: Status, old_postmaster: int | None) -> bool:
    """True once a new server works. Raises Unavailable if the restart has failed."""
    name = status.name
    if status.restarting:
        return False
    # An agent that has restarted meanwhile has forgotten the request.
    if status.processes.postmaster in (None, old_postmaster):
        why = status.restart_failure or status.own.why
        code = status.restart_failure_code
        raise Unavailable(f"member {name}", f"restart failed: {why}", code)
    return status.state == "running" and (status.primary != name or status.serving)


def rebuild_outcome(status: Status, old: str, *, wait: bool, in_place: bool) -> str:
    """Return how the rebuild of incarnation `old` has ended; empty while there is more to wait for.
    Raises Unavailable if it has failed."""
    name = status.name
    failure = status.clone_failure
    is_replaced = status.own.incarnation != old
    is_canceled = not is_replaced and not status.reinitializing
    if is_canceled or (is_replaced and failure):
        raise Unavailable(f"member {name}", f"rebuild failed: {failure or status.own.why}")
    if not wait:
        # A repair in place can be refused until the member has given up its data.
        return "rebuild started" if is_replaced or not in_place else ""
    if not is_replaced:
        return ""
    if status.reads_archive:
        return "rebuilt and restoring WAL from the archive"
    return "rebuilt and streaming" if status.own.state == "streaming" else ""


def require_no_failed_switchover(of_primary: Status | None, ended: int, when: str) -> None:
    """Raise Unavailable if the primary, which still serves, has ended more than `ended`
    switchovers. `when` is inserted into the message."""
    if of_primary and of_primary.switchovers_ended > ended:
        why = f"{of_primary.name} is still the primary{when}: {of_primary.switchover_failure}"
        raise Unavailable("switchover", why, of_primary.switchover_failure_code)

"""Checks what a requested switchover would destroy. None may empty unlogged tables, unless their
rows are disposable, and a failback may not abort a backup either.

Changes: operations.
"""

from pgregent.core.effects import FindLosses
from pgregent.core.events import LossesFound, Switchover
from pgregent.core.reasons import UNLOGGED_REMEDY, Reason
from pgregent.core.state import State


def ensure_losses_checked(state: State, asked: Switchover, since: float) -> bool:
    """Start a search for what the switchover must not destroy, unless the same search has begun at
    or after `since`. Returns whether its result has arrived, or none is needed."""
    losses = state.operations.losses
    candidate = asked.candidate if asked.is_failback else ""
    unlogged = not (asked.empties_unlogged or state.settings.disposable_unlogged_tables)
    if not (candidate or unlogged):
        losses.search = losses.found = None
        return True
    last = losses.search
    if last is None or last.at < since or (last.candidate, last.unlogged) != (candidate, unlogged):
        losses.search = FindLosses(candidate, unlogged, state.now)
        state.out.append(losses.search)
    return losses.found is not None and losses.found.effect == losses.search


def handle_losses(state: State, found: LossesFound) -> None:
    """Store the result of a search, unless a newer search has begun."""
    if state.operations.losses.search == found.effect:
        state.operations.losses.found = found


def losses_refusal(found: LossesFound | None) -> str:
    """Why a switchover is refused: the search has found a running backup or unlogged tables, or has
    failed. Empty otherwise. Anybody may read the text, so it names no table or database."""
    if found is None:
        return ""
    if found.backup:
        return Reason("backup_running", f"a backup is running on {found.backup}")
    if found.failure:
        return Reason("failback_unchecked", f"could not check for backups: {found.failure}")
    if found.has_unlogged is None:
        why = "it may empty unlogged tables, which could not be checked (the agent's log says why)"
    elif found.has_unlogged:
        why = "it would empty unlogged tables, which `pgregent switchover` names"
    else:
        return ""
    return Reason("unlogged_tables", f"{why}: {UNLOGGED_REMEDY}")

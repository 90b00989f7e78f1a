"""Checks whether an automatic switchover to the preferred member (a failback) would abort a backup
or empty unlogged tables. The check runs when the failback is due, and again just before the primary
stops.

Changes: role.
"""

from pgregent.core.effects import FindLosses
from pgregent.core.events import LossesFound
from pgregent.core.reasons import Reason
from pgregent.core.state import State
from pgregent.core.state.roles import Failback, Primary

_ALLOW = "or set failback.empty_unlogged_tables"


def ensure_losses_checked(state: State, failback: Failback, candidate: str, since: float) -> bool:
    """Before an automatic switchover back to the preferred member, start a check for running
    backups and unlogged tables, unless the same check has begun at or after `since`. Returns
    whether its result has arrived."""
    last = failback.search
    unlogged = not state.settings.failback_empties_unlogged
    if last is None or last.at < since or (last.candidate, last.unlogged) != (candidate, unlogged):
        failback.search = FindLosses(candidate, unlogged, state.now)
        state.out.append(failback.search)
    return failback.found is not None and failback.found.effect == failback.search


def handle_losses(state: State, found: LossesFound) -> None:
    """Store the result of the check for backups and unlogged tables that an automatic switchover
    would destroy. The result is ignored if a newer check has begun, or this member is no longer the
    primary."""
    if isinstance(state.role, Primary) and state.role.failback.search == found.effect:
        state.role.failback.found = found


def losses_refusal(found: LossesFound | None) -> str:
    """Why an automatic switchover back to the preferred member is refused: the check has found a
    running backup or unlogged tables, or has failed. Empty otherwise. Anybody may read the text, so
    it names no table or database."""
    if found is None:
        return ""
    if found.backup:
        return Reason("backup_running", f"a backup is running on {found.backup}")
    if found.failure:
        return Reason("failback_unchecked", f"could not check for backups: {found.failure}")
    if found.has_unlogged is None:
        why = (
            "could not check all databases for unlogged tables: see the log of the primary's agent"
        )
        return Reason("failback_unchecked", f"{why}, {_ALLOW}")
    why = "it would empty unlogged tables: run `pgregent switchover`, which names them first"
    return Reason("unlogged_tables", f"{why}, {_ALLOW}") if found.has_unlogged else ""

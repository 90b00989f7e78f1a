"""Chooses a member's next step in a major upgrade, from the register and its own files.

Changes: operations.
"""

from pgregent.core.effects import Stop
from pgregent.core.operations.shutdown import plan_leaving
from pgregent.core.state import State
from pgregent.core.state.operations import Pause
from pgregent.core.timing import STEP_TIMEOUT
from pgregent.core.types.register import ANALYZING, FINISHED, UPGRADING, Register, Upgrade
from pgregent.core.upgrade.member import (
    end_upgrading,
    plan_copy,
    plan_install,
    plan_removal_of_old_version,
    plan_revert,
    report_if_unusable,
)
from pgregent.core.upgrade.primary import plan_conclusion, plan_pending, store_beginning
from pgregent.core.upgrade.rollback import awaits_new_version, plan_kept, report_when_complete


def plan_upgrade(state: State, register: Register) -> bool:
    """Take this member's next step in a major upgrade, if there is one. Returns True if the upgrade
    occupies the member, and False if its ordinary primary or standby logic should run too."""
    holds = _plan(state, register)
    if holds and not state.is_primary:
        # Its files may take long to repair, and the poolers belong to the new primary.
        for operation in state.operations.shutdowns:
            operation.pause = Pause()
    if holds and (leaving := state.operations.leaving) is not None:
        # The next agent continues. After this time, a primary no longer hands over.
        waited = state.now - max(leaving.since, state.process.exited_at)
        if state.is_kept or waited > STEP_TIMEOUT:
            plan_leaving(state, leaving)
    return holds


def _plan(state: State, register: Register) -> bool:
    pending = register.pending_upgrade
    committed = register.committed_upgrade
    if committed is not None and state.durable.upgraded != committed.id:
        return _plan_change_of_version(state, register, committed)
    if (operation := state.operations.upgrade) is not None:
        if isinstance(state.running_effect, Stop) and operation.holding and pending is None:
            return True  # Whether it is a restart shows when the server has stopped.
        ours = pending is not None and pending.id == operation.upgrade.id
        if not ours and not store_beginning(state, register, operation):
            end_upgrading(state)
    if state.durable.upgrade not in (0, pending.id if pending is not None else 0):
        return plan_revert(state)
    if pending is None and (state.postgres.streaming or state.is_primary):
        state.operations.upgrade_work.report = None
    if pending is not None and state.is_primary:
        return plan_pending(state, register, pending)
    if pending is not None and pending.phase == UPGRADING:
        report_if_unusable(state, pending)
        if pending.kept == state.me.name:
            report_when_complete(state, pending)
        else:
            plan_copy(state, register, pending)
    elif committed is not None and committed.phase == ANALYZING:
        plan_conclusion(state, register, committed)
    elif committed is not None and committed.phase == FINISHED:
        plan_removal_of_old_version(state, committed)
    return False


def _plan_change_of_version(state: State, register: Register, upgrade: Upgrade) -> bool:
    if state.is_kept:
        plan_kept(state, register, upgrade)
        return True
    state.operations.upgrade_work.rollback = None
    if upgrade.is_rollback and state.is_primary and awaits_new_version(state, upgrade):
        return True
    return plan_install(state, register, upgrade)

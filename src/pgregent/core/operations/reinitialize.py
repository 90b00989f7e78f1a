"""Reclones a standby on request (`pgregent reinit`).

Changes: durable, operations, rejoining.
"""

from pgregent.core.effects import BeginRepair, Clone, Rewind, Stop
from pgregent.core.events import Reinitialize
from pgregent.core.operations.restart import end_restart
from pgregent.core.operations.shutdown import is_still_in_sync_set
from pgregent.core.reasons import ELECTED, NO_CLUSTER, SHUTTING_DOWN, Reason, not_possible
from pgregent.core.replication.upstream import primary_serves, why_upstream_unavailable
from pgregent.core.requests import request
from pgregent.core.retries import reset_pauses
from pgregent.core.standby.base_backup import ensure_clone
from pgregent.core.standby.in_place import (
    STILL_COUNTED,
    give_up_repair,
    is_counted,
    is_indispensable,
    repairs_in_place,
)
from pgregent.core.standby.replacing_data import can_be_spared
from pgregent.core.state import State
from pgregent.core.state.operations import Reinitializing
from pgregent.core.timing import RECOVERY_LIMIT
from pgregent.core.types.observation import PgState
from pgregent.core.types.register import Register

_AWAITS_REMOVAL = "reinitializing: waiting to be removed from the synchronous standbys"


def reinitialize_refusal(state: State, *, in_place: bool = False) -> str:
    """Why this member refuses `pgregent reinit`, which replaces a standby's data with a new base
    backup; empty if it agrees."""
    register = state.register
    if register is None or (register.term == 0 and not register.is_standby_cluster):
        return NO_CLUSTER
    if state.is_primary:
        return Reason(
            "is_primary", f"{state.me.name} is the primary, and only a standby can be reinitialized"
        )
    if state.operations.leaving is not None:
        return SHUTTING_DOWN
    if state.is_kept:
        return not_possible(state.why)
    if state.has_foreign_data:
        return Reason(
            "foreign_data",
            "the data directory belongs to another cluster: move it away, or correct data_dir",
        )
    if state.operations.reinit or isinstance(state.running_effect, BeginRepair | Clone | Rewind):
        return Reason("busy", "a clone or rewind is already in progress")
    if state.operations.restart is not None and not state.operations.restart.stopped:
        return Reason("busy", "PostgreSQL is being restarted")
    return why_cannot_clone(state, register) or _why_not_in_place(state, register, in_place)


def _why_not_in_place(state: State, register: Register, in_place: bool) -> str:
    if not in_place or not is_indispensable(state, register):
        return ""
    return Reason(
        "still_needed",
        "synchronous_mode_strict relies on this member's copy of the commits, and all writes would "
        "wait for the repair: start another standby, or turn that mode off meanwhile",
    )


def why_cannot_clone(state: State, register: Register) -> str:
    """Why this standby cannot be recloned now; empty if it can."""
    if register.is_standby_cluster:
        return why_upstream_unavailable(state, register) or ""
    if state.in_election:
        return Reason("election", "an election is in progress")
    if not primary_serves(state, register):
        name = register.primary.name
        return Reason(
            "no_primary", f"cannot clone from the primary {name}, which is not accepting writes"
        )
    if not can_be_spared(state, register):
        return Reason(
            "still_needed",
            "commits or a failover may depend on this member's WAL: wait until the primary and "
            "the DCS are available",
        )
    return ""


def begin_reinitialize(state: State, asked: Reinitialize) -> None:
    """Begin to replace this standby's data with a new base backup (`pgregent reinit`), or log why
    that is refused."""
    if refusal := reinitialize_refusal(state, in_place=asked.in_place):
        state.announce("refused", f"reinitialize: {refusal}")
        return
    # A restart may still be waiting to start the data directory that is replaced now.
    end_restart(state, Reason("reinitializing", "the member is being reinitialized"))
    state.operations.reinit = Reinitializing(
        since=state.now, from_leader=asked.from_leader, in_place=asked.in_place
    )
    state.rejoining.clone_failure = ""
    reset_pauses(state)
    why = "reinitialization requested by the operator: cloning the primary"
    state.announce("reinitialize", why)


def plan_reinitialize(state: State, register: Register) -> bool:
    """Take the next step of `pgregent reinit`: take a base backup while this standby runs, give the
    primary time to remove it from the synchronous standby set, then stop PostgreSQL. Returns False
    if the ordinary standby logic should run now. The old data stays valid for elections until it is
    replaced."""
    if (reinit := state.operations.reinit) is None:
        return False
    why = ELECTED if state.is_primary else why_cannot_clone(state, register)
    why = why or _why_not_in_place(state, register, reinit.in_place)
    works = state.rejoining.clone_in_progress or isinstance(state.running_effect, BeginRepair)
    if why and works and not (state.is_primary or state.in_election):
        return False  # The clone may take hours, and continues while the primary is silent.
    if why:
        state.announce("refused", f"reinitialize: cancelled: {why}")
        state.operations.reinit = None
        return False
    reinit.overwrites = repairs_in_place(state, register)
    if reinit.overwrites and is_counted(state, register):
        # The member goes on confirming commits, for as long as they may depend on it.
        if state.now - reinit.since > RECOVERY_LIMIT:
            give_up_repair(state, STILL_COUNTED)
        state.explain("reinitializing", _AWAITS_REMOVAL)
        return True
    if state.postgres.state is not PgState.ABSENT and not ensure_clone(state, register):
        # The member serves, votes and confirms commits until the clone is complete.
        reinit.since = state.now
        return False
    if is_still_in_sync_set(state, register, reinit.since):
        state.explain("reinitializing", _AWAITS_REMOVAL)
        return True
    state.allow_start(True)
    if state.stopped:
        return False
    state.explain("reinitializing", "reinitializing: stopping PostgreSQL")
    request(state, Stop(immediate=False), preempt=True)
    return True

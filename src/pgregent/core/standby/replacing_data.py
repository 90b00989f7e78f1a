"""Carries out a rewind or a clone, once no election can need the WAL that it discards.

Changes: durable, operations, rejoining.
"""

from dataclasses import replace

from pgregent.core.effects import Clone
from pgregent.core.reasons import Reason
from pgregent.core.replication.upstream import (
    clone_upstream,
    primary_serves,
    why_upstream_unavailable,
)
from pgregent.core.requests import new_incarnation, request
from pgregent.core.standby.base_backup import awaits_donor, clone_donor, ensure_clone
from pgregent.core.standby.in_place import begin_repair, may_have_lost_commits, repairs_in_place
from pgregent.core.standby.rewinding import begin_rewind
from pgregent.core.state import State
from pgregent.core.types.durable import Stage
from pgregent.core.types.observation import PgState
from pgregent.core.types.register import Incarnation, Register
from pgregent.core.wal.timelines import Rejoin, is_takeover_complete


def can_be_spared(state: State, register: Register) -> bool:
    """Whether this standby's data may be discarded without blocking a later election. The primary
    must have completed its takeover. If a synchronous standby set names this member, both must also
    reach the DCS, so that the primary can change that set."""
    named = any(state.me == r.primary or state.me in r.members for r in register.sync_sets)
    record = state.recent_record(register.primary.name)
    changes = state.dcs.ok and record is not None and record.dcs_ok
    return is_takeover_complete(register) and (changes or not named)


def try_restore_backup(state: State, register: Register) -> bool:
    """Fill an empty data directory from a backup, if the primary has been unreachable for a while;
    returns whether that has begun. Waiting for the primary is preferred, because the backup can
    then be checked against the primary's timeline history, and gets all WAL."""
    if (
        not state.settings.can_restore_without_primary
        or register.is_standby_cluster
        or not register.system_id
    ):
        return False
    name = register.primary.name
    waited = state.now - max(
        state.started_at, state.dcs.register_seen_at, state.peer(name).heard_at
    )
    away = state.recent_record_or_dcs(name) is None and not state.dcs.lost
    if not away or waited < state.settings.startup_grace or not can_be_spared(state, register):
        return False
    effect = Clone(source=register.primary, term=register.term, backup_of=register.system_id)
    if state.operations.leaving is None and request(state, effect):
        # The stage stays: if this fails, the operator may put a data directory there manually.
        state.durable = new_incarnation(state.durable, state.durable.stage)
        state.rejoining.clone_failure = ""
        state.explain(
            "cloning", "the data directory is empty, and there is no primary: restoring a backup"
        )
        state.announce("rejoin", state.why, how=Rejoin.CLONE.value)
    return state.running_effect == effect


def replace_data(state: State, register: Register, how: Rejoin, because: str) -> None:
    """Rewind or clone this member's data directory, as `how` says. First wait until the upstream is
    available, and no election could need the WAL that is discarded. While the cluster is paused,
    only `pgregent reinit` replaces a data directory by a clone."""
    if isinstance(state.running_effect, Clone):
        return
    has_data = state.postgres.state is not PgState.ABSENT
    if how is Rejoin.CLONE and has_data and state.settings.paused and not state.operations.reinit:
        state.explain("paused", f"{because}; will clone once the cluster is resumed")
        return
    source = clone_upstream(state, register)
    term = register.term
    cause = Reason("rewinding" if how is Rejoin.REWIND else "cloning", because)
    if register.is_standby_cluster:
        away = why_upstream_unavailable(state, register)
        state.why = away or cause
        ready = not away
    else:
        state.why = cause + f"; will {how.value} once {source.name} accepts writes in term {term}"
        ready = can_be_spared(state, register) and primary_serves(state, register)
        ready = ready and not (how is Rejoin.CLONE and awaits_donor(state))
    if not ready or state.operations.leaving is not None or state.running_effect is not None:
        return
    if how is Rejoin.CLONE and repairs_in_place(state, register):
        begin_repair(state, register, cause)
        return
    is_copied = how is Rejoin.CLONE and state.rejoining.clone_ready is not None
    if how is Rejoin.REWIND:
        donor = begin_rewind(state, register, cause)
    else:
        donor = _begin_clone(state, register, cause)
    if donor is None:
        return
    state.operations.reinit = None
    state.rejoining.clone_failure = ""
    origin = f"a backup or {donor.name}" if state.rejoining.is_repairing else donor.name
    state.why = cause + f"; {cause.code} from {origin}"
    if is_copied:
        state.why += " is complete: switching to that copy"
    state.announce("rejoin", state.why, how=how.value)


def _begin_clone(state: State, register: Register, cause: Reason) -> Incarnation | None:
    """Take the next step towards a clone. Returns the donor once the data is being replaced."""
    before = state.durable
    source = clone_upstream(state, register)
    keeps = before.stage is Stage.NONE and state.postgres.state is not PgState.ABSENT
    if keeps and not ensure_clone(state, register):
        state.why = cause + f"; taking a base backup of {source.name}"
        return None
    donor = clone_donor(state, register)
    effect = Clone(
        source=source,
        term=register.term,
        donor=donor,
        basebackup=state.reinit_from_leader,
        may_be_only_copy=may_have_lost_commits(state, register),
    )
    state.durable = new_incarnation(before, Stage.CLONE)
    if keeps:
        # One rename replaces a usable directory by a complete clone. Whichever of the two
        # is there after a failure can be started, and may be all that is left of the cluster.
        state.durable = replace(state.durable, stage=Stage.NONE, promoted=before.promoted)
    if not request(state, effect):
        state.durable = before
        state.why = cause
        return None
    state.rejoining.diverged_at = 0
    return donor

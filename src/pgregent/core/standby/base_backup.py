"""Takes a base backup while the member's own data directory stays in use.

Changes: operations, rejoining.
"""

from pgregent.core.effects import PrepareClone
from pgregent.core.events import Done, Failed
from pgregent.core.replication.cascading import can_be_upstream
from pgregent.core.replication.upstream import clone_upstream
from pgregent.core.retries import may_attempt, note_failure
from pgregent.core.standby.in_place import REPAIR_ATTEMPTS, repairs_in_place
from pgregent.core.standby.rewinding import REWIND_ATTEMPTS
from pgregent.core.state import State
from pgregent.core.synchronous.sites import is_local
from pgregent.core.timing import NEWS_WITHIN
from pgregent.core.types.record import Record
from pgregent.core.types.register import Incarnation, Register


def ensure_clone(state: State, register: Register) -> bool:
    """Start a base backup unless a suitable one is complete or running; returns whether one is
    complete. The member keeps its own data until then. A repair in place needs none."""
    if repairs_in_place(state, register):
        return True
    source = clone_upstream(state, register)
    donor = clone_donor(state, register)
    wanted = PrepareClone(
        source=source, term=register.term, donor=donor, basebackup=state.reinit_from_leader
    )
    if state.rejoining.clone_ready == wanted:
        return True
    state.rejoining.clone_ready = None
    if state.rejoining.clone_in_progress != wanted and may_attempt(state, wanted):
        state.rejoining.clone_in_progress = wanted
        state.out.append(wanted)
    return False


def clone_donor(state: State, register: Register) -> Incarnation:
    """The member to take a base backup from. Members in this site are preferred; then those tagged
    clonefrom, and then the primary. A base backup that has begun keeps its source."""
    if (
        state.rejoining.clone_from_primary
        or state.reinit_from_leader
        or register.is_standby_cluster
    ):
        return clone_upstream(state, register)
    heard = (state.recent_record_or_dcs(name) for name in sorted(state.peers))
    able = [r for r in heard if r and _is_donor(state, r) and can_be_upstream(r, register)]
    tagged = [record.incarnation for record in able if record.clone_source]
    donors = [*tagged, register.primary, *(r.incarnation for r in able if not r.clone_source)]
    begun = state.rejoining.clone_ready or state.rejoining.clone_in_progress
    if begun is not None and begun.donor is not None and begun.donor in donors:
        return begun.donor
    is_near = (m for m in donors if is_local(state, m.name, state.me.name))
    return next((m for m in is_near if m.name not in state.replay_lag.exceeded_at), donors[0])


def _is_donor(state: State, record: Record) -> bool:
    is_near = is_local(state, record.incarnation.name, state.me.name)
    return record.clone_source or (is_near and record.eligible)


def awaits_donor(state: State) -> bool:
    """Whether a newly started agent delays its base backup until it hears from the standbys that
    could be the source. Their keys in the DCS may be too old to show that they are streaming."""
    unheard = (peer.record for peer in state.peers.values() if peer.heard_at < state.started_at)
    is_new = state.now - state.started_at < NEWS_WITHIN
    unread = state.dcs.read_at == float("-inf")  # Then it does not even know of such a standby.
    return is_new and (unread or any(r is not None and _is_donor(state, r) for r in unheard))


def handle_clone_result(state: State, answer: Done | Failed) -> None:
    """Note that the base backup is complete or has failed. Results of earlier ones are ignored."""
    effect = state.rejoining.clone_in_progress
    if effect is None or effect != answer.effect:
        return
    state.rejoining.clone_in_progress = None
    if isinstance(answer, Done):
        state.rejoining.clone_ready = effect
        state.rejoining.clone_from_primary = False
    elif effect.donor not in (None, effect.source):
        state.rejoining.clone_from_primary = True
        state.announce("failed", f"base backup of {effect.donor.name}: {answer.reason}")
    else:
        note_failure(state, effect, answer.reason)
        state.announce("failed", f"base backup: {answer.reason}")
        allow_other_ways(state)
        if state.operations.reinit:
            # The member's own data is intact: the operator decides whether to try again.
            state.rejoining.clone_failure = answer.reason
            state.operations.reinit = None
            state.announce("refused", "reinitialize: cancelled: the base backup failed")


def allow_other_ways(state: State) -> None:
    """After a failed clone, try the rewind or the repair in place again: its obstacle may go away
    before the clone's does, such as a lack of room."""
    state.rejoining.rewind_failures = min(state.rejoining.rewind_failures, REWIND_ATTEMPTS - 1)
    state.rejoining.repair_failures = min(state.rejoining.repair_failures, REPAIR_ATTEMPTS - 1)

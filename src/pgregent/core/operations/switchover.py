"""A switchover on request: what refuses or cancels it, and its steps up to the handover.

Changes: heartbeats, operations.
"""

from pgregent.core.effects import Stop
from pgregent.core.events import Switchover
from pgregent.core.failover.slot_preference import slots_refusal
from pgregent.core.failover.standby_leader import leader_candidates
from pgregent.core.fitness.scripts import has_before_stop_begun
from pgregent.core.minor_releases import candidates_refusal
from pgregent.core.operations.handover import (
    candidate,
    could_commit,
    ensure_checkpointed,
    ensure_ready_to_stop,
    hand_over,
    is_requested,
    possible_candidates,
    stop_to_hand_over,
)
from pgregent.core.operations.switchover_losses import ensure_losses_checked, losses_refusal
from pgregent.core.operations.switchover_readiness import (
    is_overdue,
    lag_to_wait_for,
    plan_checkpoint,
    replay_lsns,
)
from pgregent.core.reasons import CANDIDATE_LOST, ELECTION_STARTED, Reason, not_possible
from pgregent.core.replacement import why_no_primary_starts
from pgregent.core.requests import why_dcs_unavailable
from pgregent.core.routing.poolers import is_pausing, pause_refusal
from pgregent.core.state import State
from pgregent.core.state.operations import SwitchingOver
from pgregent.core.state.roles import Primary
from pgregent.core.synchronous.site_problems import site_refusal
from pgregent.core.types.observation import PgState
from pgregent.core.types.register import Incarnation, Register

_SWITCHOVER = Reason("switchover", "switchover")


def switchover_refusal(state: State, asked: Switchover) -> str:
    """Why this member refuses the switchover; empty if it does not."""
    register = state.register
    if register is not None and register.is_standby_cluster:
        return _lead_refusal(state, register, asked)
    if register is None or register.term == 0 or not state.is_primary:
        name = register.primary.name if register is not None and register.term else "nobody"
        instead = "because it has lost data" if name == state.me.name else f"{name} is"
        return Reason("not_primary", f"{state.me.name} is not the primary, {instead}")
    if asked.term != register.term:
        return Reason(
            "state_changed",
            f"the primary has changed in the meantime: {register.primary.name} is primary of term "
            f"{register.term}",
        )
    if register.electing or not state.server.opened or state.operations.leaving is not None:
        return not_possible(state.why)
    if state.operations.switchover is not None:
        return Reason("busy", "a switchover is already in progress")
    if state.operations.restart is not None or state.operations.upgrade is not None:
        return Reason(
            "busy",
            "PostgreSQL is being restarted"
            if state.operations.restart
            else "an upgrade is in progress",
        )
    if why := why_no_primary_starts(state.second_site.notice, register) or why_dcs_unavailable(
        state
    ):
        return why
    wanted = (r for r in state.recent_records() if is_requested(state, asked, r.incarnation.name))
    if why := site_refusal(state, asked.site) or candidates_refusal(register, wanted):
        return why
    possible = possible_candidates(state)
    able = [record.incarnation.name for record in possible]
    members = [m.name for m in register.sync_set.members]
    if asked.candidate and asked.candidate not in members + able:
        could = ", ".join(able) or "nobody"
        return Reason(
            "not_synchronous",
            f"{asked.candidate} is not a synchronous standby, so it may lack commits; {could} "
            "could take over",
        )
    if (target := candidate(state, asked)) is None:
        others = [r for r in possible if is_requested(state, asked, r.incarnation.name)]
        if why := slots_refusal(state, [r for r in others if r.dcs_ok]):
            return why
        where = f" in site {asked.site}" if asked.site else ""
        who = f"{asked.candidate} cannot" if asked.candidate else f"no standby{where} can"
        return Reason(
            "no_candidate",
            f"{who} take over now: a candidate must be running, eligible, reachable and connected "
            "to the DCS",
        )
    return _commits_refusal(state, target.incarnation)


def _commits_refusal(state: State, target: Incarnation) -> str:
    if could_commit(state, target) or not could_commit(state, state.me):
        return ""
    return Reason(
        "would_block_commits",
        f"synchronous_mode_strict would block all commits on {target.name}, because no member "
        "could be its synchronous standby: start another standby, or check synchronous_cross_site "
        "and the tags nosync, nostream and replicatefrom",
    )


def _lead_refusal(state: State, register: Register, asked: Switchover) -> str:
    """Why this member refuses a switchover in a standby cluster, which changes the member that
    replicates from the upstream cluster (the leader); empty if it agrees."""
    if not state.is_standby_leader:
        leader = register.primary.name
        return Reason(
            "not_primary", f"{state.me.name} is not the leader of this standby cluster, {leader} is"
        )
    if asked.term or state.operations.leaving is not None or state.settings.promotes:
        return not_possible(state.why)
    if state.operations.switchover is not None:
        return Reason("busy", "a switchover is already in progress")
    if why := why_dcs_unavailable(state):
        return why
    able = sorted(leader_candidates(state).keys() - {state.me.name})
    if not any(is_requested(state, asked, name) for name in able):
        could = ", ".join(able) or "nobody"
        return Reason(
            "no_candidate",
            f"the new leader must be a running, eligible standby; {could} could take over",
        )
    return ""


def begin_switchover(state: State, asked: Switchover) -> None:
    """Begin the requested switchover from this member to a standby, or log why it is refused."""
    if refusal := switchover_refusal(state, asked):
        state.announce("refused", f"switchover: {refusal}")
        _note_end(state, refusal)
        return
    state.operations.switchover = SwitchingOver(
        since=state.now,
        ends_sessions=asked.ends_sessions,
        request=asked,
        first_replayed=replay_lsns(state),
    )
    # Before the primary stops, a write shows whether the DCS would take the handover.
    state.heartbeats.put_at = float("-inf")
    cause = "as a failback" if asked.is_failback else "requested by the operator"
    state.announce("switchover", f"switchover to {asked.target} {cause}")


def plan_switchover(state: State, register: Register, switchover: SwitchingOver) -> bool:
    """Take the next step of the switchover. Returns True only once PostgreSQL was told to stop.
    Until then, and after the switchover's end, the member does its ordinary work."""
    asked = switchover.request
    if not isinstance(state.role, Primary) or register.term != asked.term:
        return end_switchover(state, "")
    if register.electing:
        return end_switchover(state, ELECTION_STARTED)
    stopping = isinstance(state.running_effect, Stop)
    serves = state.postgres.state is PgState.PRIMARY and not stopping
    if serves and (why := why_dcs_unavailable(state) or pause_refusal(state, switchover)):
        return end_switchover(state, why)
    match state.postgres.state:
        case PgState.PRIMARY if stopping:
            stop_to_hand_over(state, switchover, _SWITCHOVER)
            return True
        case PgState.PRIMARY if (target := candidate(state)) is not None:
            if why := _commits_refusal(state, target.incarnation):
                return end_switchover(state, why)
            return _stop_when_ready(state, switchover, target.incarnation.name)
        case PgState.UNKNOWN if stopping or state.server.checkpoint is not None:
            return stopping
        case PgState.STOPPED if hand_over(state, register, switchover):
            return True
        case PgState.PRIMARY:
            return end_switchover(state, CANDIDATE_LOST)
        case _:
            return end_switchover(state, state.why)


def _stop_when_ready(state: State, switchover: SwitchingOver, name: str) -> bool:
    """Stop the primary for a switchover once the standby `name` has nearly caught up, a checkpoint
    is recent, and the poolers are paused. Returns whether the stop was requested."""
    # The first search spares the clients a pause for a switchover that is refused anyway.
    if not _ensure_no_losses(state, switchover, switchover.since):
        return False
    switchover.is_checked = True
    begun = switchover.holding or is_pausing(state, switchover) or has_before_stop_begun(state)
    if state.server.checkpoint is None and not begun and state.now < switchover.ready_at:
        if lag := lag_to_wait_for(state, switchover, name):
            behind = f"{lag >> 20} MB of WAL"
            if is_overdue(state, switchover):
                why = f"{name} has not caught up in time: it has yet to replay {behind}"
                return end_switchover(state, Reason("candidate_lags", why))
            waiting = f": still accepting writes while {name} replays {behind}"
            state.operations.preparing = _SWITCHOVER + waiting
            switchover.checkpointed = False
            switchover.checkpoints = 0
            return False
        plan_checkpoint(state, switchover)
    if not ensure_checkpointed(state, switchover, _SWITCHOVER):
        return False
    if not ensure_ready_to_stop(state, switchover):
        state.operations.preparing = _SWITCHOVER + ": pausing the poolers"
        return False
    switchover.ready_at = min(switchover.ready_at, state.now)
    if not _ensure_no_losses(state, switchover, switchover.ready_at):
        return False
    stop_to_hand_over(state, switchover, _SWITCHOVER)
    return True


def _ensure_no_losses(state: State, switchover: SwitchingOver, since: float) -> bool:
    """Whether a search that began at or after `since` has found nothing that the switchover must
    not destroy. Ends the switchover if it has found something."""
    if not ensure_losses_checked(state, switchover.request, since):
        state.operations.preparing = _SWITCHOVER + ": checking that it would destroy nothing"
        return False
    if why := losses_refusal(state.operations.losses.found):
        return end_switchover(state, why)
    return True


def end_switchover(state: State, why: str) -> bool:
    """End the switchover: as cancelled if `why` gives a reason, else as done. Returns False."""
    if why:
        state.announce("refused", f"switchover: cancelled: {why}")
    state.operations.switchover = None
    _note_end(state, why)
    return False


def _note_end(state: State, why: str) -> None:
    """Count a finished switchover, and store why it failed (empty on success). The client that
    requested the switchover waits for this result."""
    state.operations.last.switchovers += 1
    state.operations.last.switchover_failure = why

"""Switchover and shutdown: a primary hands over to a standby; a standby leaves the sync set."""

from dataclasses import replace

from pgregent.core.effects import Checkpoint, Clone, Exit, Initdb, Rewind, Stop
from pgregent.core.events import Switchover
from pgregent.core.failover.election import renew_eligibility
from pgregent.core.failover.replay_lag import is_behind
from pgregent.core.failover.slot_preference import missing_slots, slots_refusal
from pgregent.core.failover.standby_leader import leader_candidates
from pgregent.core.heartbeat import serving
from pgregent.core.lease import has_deadline_passed, has_lease
from pgregent.core.operations.switchover_readiness import (
    is_overdue,
    lag_to_wait_for,
    plan_checkpoint,
    replay_lsns,
)
from pgregent.core.poolers import ensure_paused, is_pausing, pause_refusal
from pgregent.core.primary import plan_primary
from pgregent.core.rejoin import MAX_TERMS
from pgregent.core.requests import request, write_register
from pgregent.core.scripts import ensure_before_stop, has_before_stop_begun
from pgregent.core.state import State
from pgregent.core.state.operations import Leaving, Pause, Shutdown, SwitchingOver
from pgregent.core.state.roles import Primary
from pgregent.core.synchronous_standbys import (
    is_outranked,
    make_sync_set,
    reserves,
    streaming_members,
    with_sync_set,
)
from pgregent.core.types.observation import PgState
from pgregent.core.types.record import Record
from pgregent.core.types.register import Incarnation, Register, Term

LEAVE_LIMIT = 5.0
"""Seconds that a standby waits for the primary to take it out of the sync set."""
SHUTDOWN_RECORD_SIZE = 1024
"""An upper bound, in bytes, for the shutdown checkpoint's record and page headers."""
DCS_FRESH = 3.0
"""Seconds for which the DCS counts as reachable after a read that showed the newest register. The
agent reads it every second."""
JOIN_LIMIT = 5.0
"""Seconds that a switchover waits for its candidate to join the sync set."""
PRIORITY_WAIT = 1.0
"""Seconds after its shutdown that a primary waits for the standby with the highest priority."""
HANDOVER_LIMIT = 5.0
"""Seconds after its shutdown that a primary tries to hand over; then the others elect."""


def begin_leaving(state: State, *, cluster: bool) -> None:
    """Begin to stop this member. A switchover that runs may have made the checkpoint already, and
    any operation may have paused the poolers."""
    if state.operations.leaving is None:
        checkpointed = (
            state.operations.switchover is not None and state.operations.switchover.checkpointed
        )
        pause = next(
            (op.pause for op in state.operations.shutdowns if is_pausing(state, op)), Pause()
        )
        state.operations.leaving = Leaving(state.now, checkpointed, pause=pause, cluster=cluster)
    state.operations.leaving.cluster, state.agent.restart_since = cluster, float("inf")
    renew_eligibility(state)


def plan_leaving(state: State, leaving: Leaving) -> None:
    """Do the next step of stopping this member."""
    register = state.register
    idle = state.pg is None or isinstance(state.pg, Clone | Rewind | Initdb)
    if state.postgres.state in (PgState.STOPPED, PgState.ABSENT) and idle:
        hands_over = state.is_primary and not state.stays_stopped
        if hands_over and register is not None and _hand_over(state, register, leaving):
            return
        state.why = "shutting down: PostgreSQL is stopped"
        state.agent.exiting = True
        state.out.append(Exit())
        return
    since = max(leaving.since, state.postgres.answered_at)
    silent = state.postgres.state is PgState.UNKNOWN and state.now - since > LEAVE_LIMIT
    suspended = state.is_primary and has_deadline_passed(state) and not has_lease(state)
    if silent or (suspended and state.now - leaving.since > LEAVE_LIMIT):
        state.why = "shutting down: PostgreSQL does not respond, stopping it immediately"
        request(state, Stop(immediate=True), preempt=True)
        return
    if register is None or leaving.cluster or not state.is_primary:
        if register is not None and is_still_in_sync_set(state, register, leaving.since):
            state.why = "shutting down: waiting to be removed from the synchronous standbys"
            return
        if register is not None and _is_voter(state, register, leaving):
            state.why = "shutting down: waiting for the election, which may need this member's vote"
            return
        state.why = "shutting down: stopping PostgreSQL"
        request(state, Stop(immediate=False), preempt=True)
        return
    alone = candidate(state) is None
    if (alone or leaving.checkpointed) and not may_stop(state, leaving):
        state.why = "shutting down: pausing the poolers"
    elif alone:
        state.why = "shutting down: no standby can take over, stopping PostgreSQL"
        request(state, Stop(immediate=False), preempt=True)
    else:
        stop_to_hand_over(state, leaving, "shutting down")


def _is_voter(state: State, register: Register, leaving: Leaving) -> bool:
    """Whether an election that is under way may need this member's vote."""
    votes = register.electing and state.server.vote is not None and not leaving.cluster
    return votes and state.now - leaving.since < LEAVE_LIMIT


def _cluster_stops(state: State) -> bool:
    return state.operations.leaving is not None and state.operations.leaving.cluster


def is_still_in_sync_set(state: State, register: Register, since: float) -> bool:
    """Whether the primary is about to take this member, which withdraws since `since`, out of the
    sync set."""
    record = state.recent_record(register.primary.name)
    if _cluster_stops(state) or record is None or record.leaving or not register.rules:
        return False
    kept = len(register.sync_set.members) <= state.settings.minimum_k
    counted = not kept and any(state.me in sync_set.members for sync_set in register.rules)
    return counted and state.now - since < LEAVE_LIMIT


def candidate(state: State, asked: Switchover | None = None) -> Record | None:
    """The standby to switch over to: of those that reach the DCS and keep up, the one with the
    highest priority, then the most WAL. In a switchover it has to be the requested one, if any, and
    have the logical slots; at a shutdown the slots are only preferred."""
    asked = asked or (state.operations.switchover.request if state.operations.switchover else None)
    able = _possible_candidates(state)
    if asked is not None:
        named = (r for r in able if asked.candidate in ("", r.incarnation.name))
        able = [r for r in named if r.dcs_ok and not missing_slots(state, r)]
    return max(able, key=lambda record: _candidate_rank(state, record, able), default=None)


def _possible_candidates(state: State) -> list[Record]:
    """The standbys that could take over: eligible, staying, and in the sync set. In asynchronous
    mode they may stream from another standby instead."""
    register = state.register
    if register is None or not register.rules:
        return []
    members = register.sync_set.members
    records = (state.recent_record(name) for name in sorted(state.peers))
    return [
        record
        for record in records
        if record is not None
        and (record.incarnation in members or _is_async_cascading(state, register, record))
        and record.eligible
        and record.state is PgState.STANDBY
        and not record.leaving
    ]


def _is_async_cascading(state: State, register: Register, record: Record) -> bool:
    streams = record.streaming and record.upstream_timeline == register.term
    return streams and not state.settings.synchronous


def _candidate_rank(state: State, record: Record, able: list[Record]) -> tuple[int, ...]:
    """Rank a candidate. Under load the reported LSNs differ by chance, so priority comes first."""
    waits = state.running or state.now - state.process.exited_at < PRIORITY_WAIT
    keeps_up = waits or record.replay_lsn > state.postgres.checkpoint_lsn
    missing = len(missing_slots(state, record))
    fit = record.dcs_ok, -missing, record.priority > 0, not is_behind(record, able), keeps_up
    return *fit, record.priority if keeps_up else 0, _wal_end(record)


def _wal_end(record: Record) -> int:
    return record.position.lsn if record.position is not None else 0


def may_stop(state: State, operation: Shutdown) -> bool:
    """Whether the poolers are paused, or their clients cannot use this server anyway; and whether
    before_stop has ended."""
    paused = isinstance(state.pg, Stop) or not serving(state) or ensure_paused(state, operation)
    return paused and ensure_before_stop(state)


def stop_to_hand_over(state: State, operation: Shutdown, doing: str) -> None:
    """Shut the primary down after a checkpoint; the entry point holds new sessions meanwhile."""
    if not operation.checkpointed:
        state.why = f"{doing}: running a checkpoint to shorten the shutdown"
        request(state, Checkpoint())
    else:
        state.why = f"{doing}: holding new connections at the entry point and stopping PostgreSQL"
        operation.holding = True
        request(state, Stop(immediate=False), preempt=True)


def switchover_refusal(state: State, asked: Switchover) -> str:
    """Why this member refuses the switchover; empty if it does not."""
    register = state.register
    if register is not None and register.follows:
        return _lead_refusal(state, register, asked)
    if register is None or register.term == 0 or not state.is_primary:
        name = register.primary.name if register is not None and register.term else "nobody"
        return f"{state.me.name} is not the primary, {name} is"
    if asked.term != register.term:
        return (
            f"the primary has changed in the meantime: {register.primary.name} is primary of term "
            f"{register.term}"
        )
    if register.electing or not state.server.opened or state.operations.leaving is not None:
        return f"not possible in this state: {state.why}"
    if state.operations.switchover is not None:
        return "a switchover is already in progress"
    if state.operations.restart is not None or state.operations.upgrade is not None:
        return (
            "PostgreSQL is being restarted"
            if state.operations.restart
            else "an upgrade is in progress"
        )
    if why := why_dcs_unavailable(state):
        return why
    named = state.recent_record(asked.candidate)
    if _has_to_join(state, register, asked.candidate):
        return slots_refusal(state, [named] if named else [])
    possible = _possible_candidates(state)
    able = [record.incarnation.name for record in possible]
    members = [m.name for m in register.sync_set.members]
    if asked.candidate and asked.candidate not in members + able:
        could = ", ".join(able) or "nobody"
        return (
            f"{asked.candidate} is not a synchronous standby, so it may lack commits; {could} "
            "could take over"
        )
    if candidate(state, asked) is None:
        others = [r for r in possible if asked.candidate in ("", r.incarnation.name)]
        if why := slots_refusal(state, [r for r in others if r.dcs_ok]):
            return why
        who = f"{asked.candidate} cannot" if asked.candidate else "no standby can"
        return (
            f"{who} take over now: a candidate must be running, eligible, reachable and connected "
            "to the DCS"
        )
    return ""


def _has_to_join(state: State, register: Register, name: str) -> bool:
    """Whether only its low sync_priority keeps this standby from taking over. The primary adds such
    a candidate to the sync set before the switchover."""
    record = state.recent_record(name)
    if record is None or not (record.eligible and record.dcs_ok):
        return False
    member, streaming = record.incarnation, streaming_members(state)
    joined = len(register.rules) == 1 and member in register.sync_set.members
    return not joined and member in streaming and is_outranked(state, member, streaming)


def _lead_refusal(state: State, register: Register, asked: Switchover) -> str:
    """Why this member of a standby cluster does not hand over; empty if it does."""
    if not state.is_standby_leader:
        leader = register.primary.name
        return f"{state.me.name} is not the leader of this standby cluster, {leader} is"
    if asked.term or state.operations.leaving is not None or state.settings.promotes:
        return f"not possible in this state: {state.why}"
    if state.operations.switchover is not None:
        return "a switchover is already in progress"
    if why := why_dcs_unavailable(state):
        return why
    able = sorted(leader_candidates(state).keys() - {state.me.name})
    if not able or (asked.candidate and asked.candidate not in able):
        could = ", ".join(able) or "nobody"
        return f"the new leader must be a running, eligible standby; {could} could take over"
    return ""


def why_dcs_unavailable(state: State) -> str:
    """Why the DCS does not count as reachable; empty if it does. Without the DCS, no member can
    become the primary, and a stopped primary cannot start again."""
    if state.dcs.lost:
        return "the DCS lost data, so no member can become the primary"
    if not state.dcs.ok or state.now - state.dcs.read_at > DCS_FRESH:
        why = state.dcs.error or f"no response for {state.now - state.dcs.read_at:.0f} s"
        return f"the DCS is unavailable ({why}), so no member can become the primary"
    return ""


def begin_switchover(state: State, asked: Switchover) -> None:
    """Begin the switchover, or announce why not."""
    if refusal := switchover_refusal(state, asked):
        state.announce("refused", f"switchover: {refusal}")
        _note_end(state, refusal)
        return
    state.operations.switchover = SwitchingOver(
        state.now,
        ends_sessions=asked.ends_sessions,
        request=asked,
        first_replayed=replay_lsns(state),
    )
    # Before the primary stops, a write shows whether the DCS would take the handover.
    state.heartbeats.put_at = float("-inf")
    to = asked.candidate or "the best standby"
    state.announce("switchover", f"switchover to {to} requested by the operator")


def plan_switchover(state: State, register: Register, switchover: SwitchingOver) -> bool:
    """Do the next step of the switchover; False while the primary goes on as usual."""
    role, asked = state.role, switchover.request
    if not isinstance(role, Primary) or register.term != asked.term:
        return end_switchover(state, "")
    if register.electing:
        return end_switchover(state, "an election has started")
    stopping = isinstance(state.pg, Stop)
    serves = state.postgres.state is PgState.PRIMARY and not stopping
    if serves and (why := why_dcs_unavailable(state) or pause_refusal(state, switchover)):
        return end_switchover(state, why)
    joins = not switchover.holding and _has_to_join(state, register, asked.candidate)
    match state.postgres.state:
        case PgState.PRIMARY if joins:
            if state.now - switchover.since > JOIN_LIMIT:
                why = f"{asked.candidate} has not become a synchronous standby in time"
                end_switchover(state, why)
            return False
        case PgState.PRIMARY if stopping:
            stop_to_hand_over(state, switchover, "switchover")
            return True
        case PgState.PRIMARY if (target := candidate(state)) is not None:
            return _stop_when_ready(state, role, register, switchover, target.incarnation.name)
        case PgState.UNKNOWN if isinstance(state.pg, Checkpoint | Stop):
            return True
        case PgState.STOPPED if _hand_over(state, register, switchover):
            return True
        case PgState.PRIMARY:
            return end_switchover(state, "the candidate can no longer take over")
        case _:
            return end_switchover(state, state.why)


def _stop_when_ready(
    state: State, role: Primary, register: Register, switchover: SwitchingOver, name: str
) -> bool:
    """Stop the primary once its candidate and its checkpoint are recent, and the poolers are
    paused; False if cancelled."""
    begun = switchover.holding or is_pausing(state, switchover) or has_before_stop_begun(state)
    if state.pg != Checkpoint() and not begun:
        if lag := lag_to_wait_for(state, switchover, name):
            behind = f"{lag >> 20} MB of WAL"
            if is_overdue(state, switchover):
                why = f"{name} has not caught up in time: it has yet to replay {behind}"
                return end_switchover(state, why)
            plan_primary(state, role, register)
            state.why = f"switchover: still accepting writes while {name} replays {behind}"
            switchover.checkpointed, switchover.checkpoints = False, 0
            return True
        plan_checkpoint(state, switchover)
    if switchover.checkpointed and not may_stop(state, switchover):
        plan_primary(state, role, register)
        state.why = "switchover: pausing the poolers"
        return True
    stop_to_hand_over(state, switchover, "switchover")
    return True


def end_switchover(state: State, why: str) -> bool:
    """End the switchover, without another primary if there is a reason `why`. Returns False."""
    if why:
        state.announce("refused", f"switchover: cancelled: {why}")
    state.operations.switchover = None
    _note_end(state, why)
    return False


def _note_end(state: State, why: str) -> None:
    """Note that a switchover ended, and why it failed: whoever asked for it waits for that."""
    state.operations.last.switchovers += 1
    state.operations.last.switchover_failure = why


def _hand_over(state: State, register: Register, operation: Shutdown) -> bool:
    """Hand over once the candidate has the shutdown checkpoint; False if that is not possible."""
    postgres = state.postgres
    if _cluster_stops(state) or register.electing:
        return False
    if state.durable.promoted != register.term:
        return False
    since = (state.operations.switchover or operation).since
    if state.now - max(state.process.exited_at, since) > HANDOVER_LIMIT:
        return False
    if postgres.disk_timeline == 0:
        return True
    target = candidate(state)
    complete = postgres.clean and postgres.checkpoint_lsn
    if not complete or postgres.disk_timeline != register.term or target is None:
        return False
    state.why = f"waiting for {target.incarnation.name} to replay the shutdown checkpoint"
    if target.replay_lsn > postgres.checkpoint_lsn:
        if state.durable.handing != register.seq:
            # The write may take effect without an answer.
            state.durable = replace(state.durable, handing=register.seq)
        switched = with_switchover(state, register, target.incarnation, postgres.checkpoint_lsn)
        write_register(state, switched)
    return True


def with_switchover(state: State, register: Register, target: Incarnation, end: int) -> Register:
    """The register with `target` as the primary. The old sync sets stay until its first barrier."""
    newest = max([register.term, *(t.term for t in register.terms)])
    term = 1 + max(newest, state.postgres.newest_history)
    why = f"switchover from {state.me.name} to {target.name}"
    if state.operations.switchover is None:
        why += f", because {state.me.name} is shutting down"
    others = tuple(m for m in register.sync_set.members if m != target and _stays(state, m))
    spare = (r.incarnation for r in reserves(state, register) if _has_followed(r, register))
    others += tuple(m for m in spare if m != target)
    # The shutdown checkpoint is the last record; the candidate's promotion will tell its exact end.
    entry = Term(term, target, register.term, end + SHUTDOWN_RECORD_SIZE, why, state.epoch)
    return replace(
        register,
        seq=register.seq + 1,
        term=term,
        primary=target,
        rules=with_sync_set(register, make_sync_set(state, target, others)),
        terms=(*register.terms, entry)[-MAX_TERMS:],
        why=why,
    )


def _has_followed(record: Record, register: Register) -> bool:
    """Whether this standby has its WAL of this term from the primary itself."""
    in_term = record.position is not None and record.position.timeline == register.term
    return in_term and record.upstream == register.primary.name and not record.relayed


def _stays(state: State, member: Incarnation) -> bool:
    record = state.recent_record(member.name)
    return record is not None and record.incarnation == member and not record.leaving

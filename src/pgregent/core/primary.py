"""What the primary does: promotion, accepting writes, restarting, and asking for a failover."""

from dataclasses import replace

from pgregent.core.cascading import ensure_timeline_verified
from pgregent.core.damaged_wal import GIVE_WAY_AFTER, repair_wal
from pgregent.core.effects import (
    AdmitClients,
    ApplySyncSet,
    Checkpoint,
    Promote,
    ReadWalEnd,
    Start,
    Stop,
)
from pgregent.core.failover.asynchronous import votes_from_disk
from pgregent.core.failover.election import (
    cannot_be_promoted,
    vote_is_eligible,
    with_election,
    with_election_cancelled,
)
from pgregent.core.failover.slot_preference import sent_by_earlier_primaries
from pgregent.core.failover.voting import (
    DCS_VOTE_WAIT,
    end_catching_up,
    seal_and_vote,
    try_elect_winner,
)
from pgregent.core.health import (
    has_healthy_candidate,
    is_still_committing,
    lasting_fault,
    slow_limit,
)
from pgregent.core.in_place_restore import is_restored, why_not_served
from pgregent.core.lease import has_lease, lease_end
from pgregent.core.rejoin import loss_accepted_after
from pgregent.core.requests import (
    commit_barrier,
    new_incarnation,
    probe,
    request,
    restart_if_sessions_fail,
    write_register,
)
from pgregent.core.scripts import ensure_pre_promote, pre_promote_failure
from pgregent.core.slots import maintain_slots
from pgregent.core.state import State
from pgregent.core.state.roles import Primary
from pgregent.core.suspension import has_short_lease_expired, is_suspended
from pgregent.core.synchronous_standbys import (
    can_elect,
    desired_sync_set,
    satisfies_all,
    streaming_members,
    synchronous_standby_names,
    with_old_sets_dropped,
    with_set_appended,
)
from pgregent.core.types.durable import Stage
from pgregent.core.types.observation import PgState
from pgregent.core.types.register import ANALYZING, Incarnation, Position, Register, SyncSet
from pgregent.core.wal_high_water import reset_if_wal_lost

FAILOVER_WAIT = 3.0
"""Seconds that the standbys have to take over from a dead primary before it starts again."""
UNANSWERED_LIMIT = 5.0
"""Seconds without an answer to a new connection after which a primary gives up its server."""
PROMOTION_SEEN = 1.0
"""Seconds after which the agent has surely seen whether a promotion that failed took effect."""
LONG_RECOVERY = 2.0
"""Seconds. If a primary's start as a standby, to check its WAL, took longer, an election follows,
which is faster than another start."""
RECLAIM_LIMIT = 5.0
"""Seconds for which a live primary tries to cancel an election; then it votes."""
_READING = (
    "checking in the DCS that this member is still the primary, and how much WAL the standbys have"
)


def plan_primary(state: State, role: Primary, register: Register) -> None:
    """Become the primary, serve, or ask another member to take over."""
    if is_restored(state, register):
        role.down, state.why = True, why_not_served(state, register)
        if register.electing:
            # The standbys go on with the cluster, and must not take this WAL for the primary's.
            state.durable = new_incarnation(state.durable, Stage.CLONE)
        return
    if register.electing:
        _plan_during_election(state, role, register)
        return
    state.server.vote = None
    postgres = state.postgres
    match postgres.state:
        case PgState.PRIMARY if postgres.position and postgres.position.timeline != register.term:
            timeline = role.fenced_on = postgres.position.timeline
            state.why = (
                f"PostgreSQL runs on timeline {timeline} instead of {register.term}; stopping it"
            )
            state.announce("fenced", state.why)
            request(state, Stop(immediate=True))
        case PgState.PRIMARY if _handle_fault(state, role, register):
            pass
        case PgState.PRIMARY:
            _run_primary(state, role, register)
        case PgState.STANDBY if postgres.damaged_wal:
            if repair_wal(state, register) > GIVE_WAY_AFTER:
                _request_failover(state, role, register)
        case PgState.STANDBY:
            _promote(state, role, register)
        case PgState.STOPPED:
            _restart(state, role, register)
        case PgState.ABSENT:
            state.why = "the data directory is missing: requesting a failover"
            _request_failover(state, role, register)
        case PgState.STARTING if (end := _wal_end_while_starting(state, register)) is not None:
            _restart_if_wal_complete(state, role, end)
        case PgState.STARTING:
            state.why = "waiting for PostgreSQL to finish recovery"
        case PgState.UNKNOWN:
            _stop_if_unresponsive(state)


def _stop_if_unresponsive(state: State) -> None:
    silent = state.now - max(state.postgres.answered_at, state.observing_since)
    state.why = "waiting for PostgreSQL to respond"
    limit = UNANSWERED_LIMIT if state.server.opened else state.settings.primary_start_timeout
    if is_still_committing(state):
        limit = max(limit, slow_limit(state.postgres.problems))
    if silent > limit and state.pg is None and not state.settings.paused:
        state.why = (
            f"PostgreSQL has not responded to a new connection for {silent:.0f} s; stopping it"
        )
        request(state, Stop(immediate=True), preempt=True)


def _handle_fault(state: State, role: Primary, register: Register) -> bool:
    """Ask for a failover, or restart, if the server has a lasting fault; returns whether it did.
    Nothing is announced or saved for a hanging disk, which would block the agent too."""
    fault = lasting_fault(state)
    if fault is None or state.settings.paused:
        return False
    if has_healthy_candidate(state, register, fault):
        role.down, state.why = True, fault.text
        return True
    return state.dcs.ok and restart_if_sessions_fail(state)


def _run_primary(state: State, role: Primary, register: Register) -> None:
    role.down = _cannot_open(state, register)
    sync_set = register.sync_set
    if state.durable.promoted != register.term or state.durable.stage is not Stage.NONE:
        # The promotion's answer was lost, or somebody promoted it manually just when the register
        # named it: this WAL is the term's.
        state.durable = replace(
            state.durable, promoted=register.term, promoting=0, stage=Stage.NONE
        )
        state.process.promotions_failed = 0
    changing = len(register.rules) > 1
    if sync_set.asynchronous and changing and not _deadline_is_confirmed(state, sync_set):
        # From here on, others rely on the guard.
        state.why = "waiting for the guard to confirm the lease"
    elif state.server.applied != sync_set:
        state.why = f"setting synchronous_standby_names, so that {sync_set.effect}"
        _apply(state, register)
    elif state.server.confirmed != sync_set and sync_set.strict:
        # A barrier would wait for a standby. None is needed: this primary has all that it
        # acknowledged.
        state.server.confirmed = sync_set
    elif state.server.confirmed != sync_set:
        state.why = f"waiting for a test commit (barrier) to confirm that {sync_set.effect}"
        commit_barrier(state, sync_set, register.term)
    elif len(register.rules) > 1 and not _deadline_is_confirmed(state, sync_set):
        state.why = "waiting for the guard to confirm the lease"
    elif len(register.rules) > 1:
        state.why = f"the change of synchronous standbys is complete: {sync_set.effect}"
        write_register(state, _with_fork_point(role, with_old_sets_dropped(register, state.why)))
    elif state.server.closed_to_clients:
        state.why = "all local commits are replicated: opening PostgreSQL to clients"
        request(state, AdmitClients())
    elif not state.server.opened:
        _open(state, role, register)
    else:
        state.why = f"primary of term {register.term}; {sync_set.effect}"
        if not has_lease(state):
            state.why = (
                "the lease has expired: PostgreSQL is suspended until the DCS or the standbys "
                "respond"
            )
        elif has_short_lease_expired(state):
            state.why = (
                "the short lease has expired: PostgreSQL is suspended until all standbys respond, "
                "or the DCS accepts a write"
            )
    for member in sync_set.members:
        if state.peer(member.name).closed:
            probe(state, member.name)
    _update_sync_set(state, role, register)
    maintain_slots(state, role)


def _deadline_is_confirmed(state: State, sync_set: SyncSet) -> bool:
    """Whether the guard stops this primary in time, once only `sync_set` is listed. The members of
    an asynchronous sync set rely on its lease, which may be shorter than the one before."""
    kept = state.server.confirmed_deadline
    if sync_set.asynchronous:
        return kept is not None and kept <= state.now + sync_set.lease
    return sync_set.k == 0 or kept is not None


def _cannot_open(state: State, register: Register) -> bool:
    """Whether this primary was promoted but cannot begin to serve, and another member could:
    without the DCS it cannot drop the sync sets of its predecessors."""
    since = max(state.dcs.register_seen_at, state.process.started_at, state.started_at)
    late = state.now - since >= state.settings.startup_grace
    if state.server.opened or not late or state.settings.paused or state.dcs.ok:
        return False
    heard = (state.recent_record(name) for name in state.peers)
    others = any(r is not None and r.dcs_ok and r.eligible for r in heard)
    return others and _others_could_take_over(state, register, state.me)


def _apply(state: State, register: Register) -> None:
    sync_set = register.sync_set
    empty = not synchronous_standby_names(sync_set)
    checkpoint = state.process.names_were_empty and not empty
    # An older sync set of k = 0 may have been dropped while a walsender slept through it all.
    effect = ApplySyncSet(sync_set, checkpoint, all_walsenders=sync_set.k > 1)
    request(state, effect, preempt=isinstance(state.pg, ApplySyncSet | Checkpoint))


def _with_fork_point(role: Primary, register: Register) -> Register:
    """The register with the point recorded where this term's timeline really forked."""
    promotion = role.promotion
    if promotion is None:
        return register
    terms = tuple(
        replace(t, start=promotion.start, parent=promotion.parent)
        if t.term == promotion.timeline
        else t
        for t in register.terms
    )
    return replace(register, terms=terms)


def _open(state: State, role: Primary, register: Register) -> None:
    state.server.opened, state.process.start_failures, role.wal_verified = True, 0, False
    state.process.has_served, role.fenced_on = True, -1
    outage = max(0.0, state.now - state.served_at) if state.served_at > 0 else 0.0
    why = f"accepting writes as the primary of term {register.term}"
    upgrade = register.committed_upgrade
    # A restore is followed by two writes: the old cluster's end, and the one before a start.
    is_new = register.restore is not None and register.seq == register.restore.id + 2
    if role.restarted and not (is_new or (upgrade is not None and upgrade.phase == ANALYZING)):
        why = "restarted as the primary, because no standby had taken over"
    state.why = f"primary of term {register.term}; {register.sync_set.effect}"
    if state.process.is_own:
        state.announce("primary", why, outage=outage)
    else:
        why = f"a new agent took over the running primary of term {register.term}"
        state.announce("resume", why)


def _update_sync_set(state: State, role: Primary, register: Register) -> None:
    if state.operations.leaving is not None:
        return
    wanted, why = desired_sync_set(state)
    if wanted == register.sync_set:
        role.announced_sync_set = None
        return
    streaming = streaming_members(state)
    met = sum(m in streaming for m in register.sync_set.members) >= register.sync_set.k
    if len(register.rules) > 1 and met:
        return
    if state.dcs.cas is None:
        write_register(state, with_set_appended(register, wanted, f"{why}; now {wanted.effect}"))
        if state.dcs.cas is not None and role.announced_sync_set != wanted:
            role.announced_sync_set = wanted
            state.announce("rule", f"{why}; now {wanted.effect}")


def _promote(state: State, role: Primary, register: Register) -> None:
    end_catching_up(state, register)
    role.down, postgres = False, state.postgres
    if postgres.position is None:
        state.why = "finding the end of WAL before the promotion"
        return
    if not ensure_timeline_verified(state, register, state.me):
        return
    durable = state.durable
    if durable.stage is not Stage.NONE:
        state.why = "the data directory is unusable: requesting a failover"
        _request_failover(state, role, register)
        return
    if _may_be_promoted(state, register):
        state.why = "checking whether the interrupted promotion has completed"
        return
    if reset_if_wal_lost(state, postgres.position):
        state.why = "this member has lost WAL, so it can no longer be the primary"
        return
    if max(postgres.position.timeline, postgres.newest_history) >= register.term:
        if durable.promoted == register.term:
            _resume_as_primary(state, role, register)
            return
        state.why = (
            f"the promotion to term {register.term} was interrupted: a new election is needed"
        )
        _request_failover(state, role, register)
        return
    if postgres.replay_paused:
        state.why = "cannot promote while WAL replay is paused: requesting a failover"
        _request_failover(state, role, register)
        return
    if cannot_be_promoted(state) and _others_could_take_over(state, register, state.me):
        state.why = "the promotion failed: requesting a failover"
        _request_failover(state, role, register)
        return
    if failure := pre_promote_failure(state):
        state.why = failure
        _request_failover(state, role, register)
        return
    if not has_lease(state):
        state.why = "elected as the new primary: confirming the election in the DCS"
        return
    if not ensure_pre_promote(state, register):
        return
    if durable.promoting != register.term:
        state.durable = replace(durable, promoting=register.term)
    state.why = f"elected as the primary of term {register.term}: promoting"
    standbys = tuple(member.name for member in register.sync_set.members)
    timeline = postgres.position.timeline
    sent = sent_by_earlier_primaries(state, timeline)
    effect = Promote(register.term, standbys, sent, loss_accepted_after(register, timeline))
    request(state, effect, preempt=isinstance(state.pg, Checkpoint))


def _may_be_promoted(state: State, register: Register) -> bool:
    """Whether this server may be the primary of the term already, though its promotion has not been
    answered: a standby that streams from here has replayed WAL of the new timeline."""
    asked = isinstance(state.pg, Promote)
    lately = state.now - state.process.promotion_failed_at < PROMOTION_SEEN
    known = state.wal.high_water.get(state.me.id)
    return (asked or lately) and known is not None and known.timeline >= register.term


def _resume_as_primary(state: State, role: Primary, register: Register) -> None:
    """Continue as the primary of this term, whose WAL is complete. That takes another start and
    recovery; if the first recovery was slow, start an election instead."""
    long = not role.wal_verified and state.now - role.wal_check_started_at > LONG_RECOVERY
    able = vote_is_eligible(state)[0] and satisfies_all(register, frozenset({state.me}))
    if long and able and not state.settings.paused:
        state.why = (
            "local WAL is complete; starting an election, which is faster than a second recovery"
        )
        write_register(state, with_election(register, state.why))
        return
    role.wal_verified = True
    state.why = "local WAL is complete: restarting as the primary"
    request(state, Stop(immediate=False))


def _wal_end_while_starting(state: State, register: Register) -> Position | None:
    """This primary's end of WAL, if it was started as a standby and accepts no connections."""
    postgres, promoted = state.postgres, state.durable.promoted == register.term
    return postgres.position if postgres.state is PgState.STARTING and promoted else None


def _restart_if_wal_complete(state: State, role: Primary, end: Position) -> None:
    """Restart as the primary a server that was started as a standby to check its WAL. As a standby
    it accepts no connections: it waits for the end of transactions that died with the primary."""
    if not reset_if_wal_lost(state, end):
        role.wal_verified = True
        state.why = "local WAL is complete: restarting as the primary"
        request(state, Stop(immediate=False))


def _restart(state: State, role: Primary, register: Register) -> None:
    if state.durable.stage is not Stage.NONE:
        state.why = "the data directory is unusable: requesting a failover"
        _request_failover(state, role, register)
        return
    at_once = state.operations.restart_is_starting or state.settings.paused or role.wal_verified
    waited = state.now - state.process.exited_at
    # In asynchronous mode a standby can take what it lacks from this member's disk.
    voters = (state.me,) if register.sync_set.asynchronous else ()
    if not at_once and waited < FAILOVER_WAIT and _others_could_take_over(state, register, *voters):
        state.why = "PostgreSQL is down: waiting for a standby to take over"
        role.down = True
        return
    role.down = False
    if state.postgres.disk_timeline == 0 or state.pg is not None:
        state.why = "checking the data directory (pg_controldata)"
        return
    if state.durable.promoted != register.term:
        state.why = "starting PostgreSQL as a standby, to promote it"
        request(state, Start(register.term, None, None))
        return
    if not state.dcs.ok:
        state.why = _READING
        return
    if not (role.wal_verified or state.process.has_served) and state.me.id in state.wal.high_water:
        _check_wal_complete(state, role, register)
        return
    if _awaits_standbys(state, register):
        state.why = _READING
        return
    if state.server.written_seq != register.seq:
        state.why = "confirming in the DCS that this member is still the primary before it starts"
        write_register(state, replace(register, seq=register.seq + 1))
        return
    state.why = "no standby has taken over: starting PostgreSQL as the primary again"
    role.restarted = True
    request(state, Start(register.term, register.sync_set, None, lease_end(state)))


def _awaits_standbys(state: State, register: Register) -> bool:
    """Whether a new agent still waits to learn how much WAL the standbys have. What they last put
    into the DCS may be older than a snapshot from which this machine was restored."""
    unheard = any(state.peer(m.name).heard_at < state.started_at for m in register.sync_set.members)
    return unheard and not state.process.has_served and state.now - state.started_at < DCS_VOTE_WAIT


def _check_wal_complete(state: State, role: Primary, register: Register) -> None:
    """Compare this stopped primary's WAL with the standbys': the machine may have been restored
    from a snapshot. After a failed start, the end of WAL is read from disk."""
    started = state.process.started_at > float("-inf") or state.process.start_failures
    if state.postgres.position is not None:
        role.wal_verified = not reset_if_wal_lost(state, state.postgres.position)
    elif started and not state.server.wal_end_unreadable:
        state.why = "checking that local WAL is complete"
        request(state, ReadWalEnd(register.round))
    else:
        state.why = "starting PostgreSQL as a standby first, to check that local WAL is complete"
        if request(state, Start(register.term, None, None)):
            role.wal_check_started_at = state.now


def _others_could_take_over(state: State, register: Register, *voters: Incarnation) -> bool:
    """Whether the votes of the standbys and of `voters` suffice to elect a standby."""
    able = [
        record
        for name in state.peers
        if (record := state.recent_record(name)) is not None
        and record.state is PgState.STANDBY
        and not record.leaving
    ]
    holders = frozenset(r.incarnation for r in able) | frozenset(voters)
    return any(r.eligible for r in able) and satisfies_all(register, holders)


def _request_failover(state: State, role: Primary, register: Register) -> None:
    """Ask another member to take over. If this member alone can elect, begin the election."""
    role.down = True
    if can_elect(register, frozenset({state.me})) and state.postgres.state is PgState.STANDBY:
        write_register(state, with_election(register, state.why))


def _may_reclaim(state: State, role: Primary, register: Register) -> bool:
    """Whether this primary may cancel the election: once per acknowledged barrier, so that a
    primary that gets no acknowledgements gives way."""
    if state.operations.leaving is not None or role.down:
        return False
    if state.now - state.dcs.register_seen_at > RECLAIM_LIMIT:
        return False
    return role.reclaim_armed or role.reclaim_round == register.round


def _plan_during_election(state: State, role: Primary, register: Register) -> None:
    """Cancel the election against this primary if its PostgreSQL is alive; else vote."""
    postgres = state.postgres
    waited = state.now - state.dcs.register_seen_at
    if postgres.state is PgState.PRIMARY and _may_reclaim(state, role, register):
        state.why = "this primary is healthy: cancelling the election that was started against it"
        if state.server.applied is None:
            _apply(state, register)
        elif postgres.answered_at > state.dcs.register_seen_at or is_suspended(state):
            # Another barrier re-arms it, and shows that acknowledgements still come.
            role.reclaim_armed, role.reclaim_round = False, register.round
            state.server.confirmed = state.server.barrier = None
            why = f"election cancelled: {state.me.name} is healthy and remains the primary"
            write_register(state, with_election_cancelled(register, why))
        return
    if (end := _wal_end_while_starting(state, register)) is not None:
        # It cannot vote, and perhaps nobody can: all lost their power with the same WAL.
        short = reset_if_wal_lost(state, end)
        if not short and not _others_could_take_over(state, register):
            why = f"election cancelled: {state.me.name} has all its WAL, and restarts"
            write_register(state, with_election_cancelled(register, why))
        return
    gone = postgres.state in (PgState.PRIMARY, PgState.STOPPED)
    gone = gone and not votes_from_disk(state, register)
    if gone and waited < state.settings.reclaim_after:
        state.why = "election in progress: waiting for the standbys to elect a new primary"
        return
    seal_and_vote(state, register)
    try_elect_winner(state, register)

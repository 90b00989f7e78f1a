"""Asks the adapters for actions (effects). The core awaits at most one action on PostgreSQL at a
time. A checkpoint and a test commit (barrier) run beside that action.

Changes: durable, peers, postgres, process, running_effect, server.
"""

from dataclasses import replace

from pgregent.core.effects import (
    ApplySyncSet,
    Barrier,
    BeginRepair,
    CatchUp,
    Checkpoint,
    Clone,
    CompleteWal,
    Follow,
    Initdb,
    PostgresEffect,
    PrepareRewind,
    Probe,
    Promote,
    ReadWalEnd,
    Rewind,
    Seal,
    Start,
    Stop,
)
from pgregent.core.fitness.health import needs_restart, why_unfit
from pgregent.core.fitness.scripts import ensure_before_stop
from pgregent.core.reasons import Reason
from pgregent.core.retries import may_attempt
from pgregent.core.state import State
from pgregent.core.synchronous.sync_sets import synchronous_standby_names
from pgregent.core.timing import DCS_FRESH, FAILOVER_TICK, HEARTBEAT, LATE_AFTER
from pgregent.core.types.durable import Durable, Stage
from pgregent.core.types.observation import PgState, StorageCondition
from pgregent.core.types.register import NOBODY, Incarnation, SyncSet


def request(state: State, effect: PostgresEffect, *, preempt: bool = False) -> bool:
    """Ask for an action on PostgreSQL, unless another is in progress or this one has to wait. With
    `preempt`, it replaces the action in progress. Returns whether the action was requested."""
    # These may wait long for the primary, and must not delay a vote.
    preempt = preempt or isinstance(state.running_effect, PrepareRewind | BeginRepair)
    if state.running_effect is not None and (not preempt or state.running_effect == effect):
        return False
    if not may_attempt(state, effect) or (state.votes_early and _ends_seal(effect)):
        return False
    if _lacks_storage(state, effect):
        return False
    if effect == Stop(immediate=False) and not ensure_before_stop(state):
        return False
    if isinstance(effect, Start | ApplySyncSet) and effect.sync_set is not None:
        # From here on the names may be empty, whatever becomes of the effect: only a CHECKPOINT
        # after the next reload makes the sync flag certain again.
        state.process.names_were_empty |= not synchronous_standby_names(effect.sync_set)
        state.process.may_have_served = state.register.term if state.register else None
    if isinstance(effect, ApplySyncSet):
        # Nothing is known of the sync set in force until it is done, also if it fails.
        state.server.applied = state.server.confirmed = state.server.barrier = None
    if isinstance(effect, Stop):
        _note_stop(state, effect)
    if isinstance(effect, Seal | CatchUp | Follow | Promote):
        state.server.upstream = None
        state.server.upstream_term = 0
    if isinstance(effect, Start | Follow):
        term = state.server.requested_term = effect.term if effect.upstream is not None else 0
        state.server.application_name = effect.application_name
        if effect.upstream is not None:
            state.server.upstream_address = address(state, effect.upstream)
            _note_source(state, effect.upstream, effect.term)
        if isinstance(effect, Start) or state.postgres.state is PgState.STARTING:
            # Such a server may wait for WAL forever, even after another agent has taken it over.
            state.durable = replace(state.durable, followed_while_starting=term)
    if isinstance(effect, Start | Follow | CatchUp | CompleteWal):
        state.server.sealed_timeline = 0
        state.server.has_no_sessions = False
    if isinstance(effect, CatchUp | CompleteWal):
        state.server.catching_up = True
    if isinstance(effect, CatchUp):
        # The WAL grows during this effect, and its end is not checked before the answer.
        state.postgres = replace(state.postgres, position=None)
    state.running_effect = effect
    state.out.append(effect)
    return True


def _note_stop(state: State, stop: Stop) -> None:
    """The caller has explained why it stops the server. For a kill, that becomes an event."""
    state.server.checkpoint = None  # Its session ends, which is no failure to report.
    if stop.immediate and not state.stopped:
        state.process.kill_reason = state.process.kill_reason or state.why


def _lacks_storage(state: State, effect: PostgresEffect) -> bool:
    """Whether `effect` has to wait because the storage is incomplete; see core/storage. Only the
    operator can say that a missing disk is lost, and that a clone may use its mount point."""
    storage = state.postgres.storage
    if storage is None or storage.allows_start:
        return False
    if isinstance(effect, BeginRepair | Clone | Initdb):
        return storage.condition is StorageCondition.MISSING and not state.operations.reinit
    if isinstance(effect, ReadWalEnd):
        return not storage.has_wal
    return isinstance(effect, Start | PrepareRewind | Rewind | Seal | Promote)


def _ends_seal(effect: PostgresEffect) -> bool:
    """Whether `effect` would make a server that has stopped receiving WAL to vote (a sealed server)
    follow an upstream or become the primary. Fetching WAL from another voter does not count."""
    if isinstance(effect, Start):
        return effect.upstream is not None or effect.sync_set is not None
    return isinstance(effect, Follow | Promote)


def _note_source(state: State, source: Incarnation, term: int) -> None:
    """If `source` is another standby, save on disk that this member streams from it. The timeline
    received from there has to be verified later; see core/replication/cascading.py."""
    register = state.register
    if register is not None and term and source != register.primary:
        state.durable = replace(state.durable, cascaded_from=source, cascaded_in_term=term)


def address(state: State, member: Incarnation) -> tuple[str, int]:
    """The address that the member has published for its PostgreSQL."""
    record = state.last_record(member.name)
    return ("", 0) if record is None else (record.host, record.port)


def commit_barrier(state: State, sync_set: SyncSet, term: int) -> None:
    """Request a barrier: a commit that the standbys of `sync_set` must confirm. It replaces a
    pending barrier for another set or term, whose result is then ignored."""
    barrier = state.server.barrier
    if barrier is None or barrier.sync_set != sync_set or barrier.term != term:
        barrier = Barrier(sync_set=sync_set, term=term, number=state.process.barriers + 1)
        if may_attempt(state, barrier):
            state.process.barriers = barrier.number
            state.server.barrier = barrier
            state.out.append(barrier)


def begin_checkpoint(state: State) -> bool:
    """Request a checkpoint before a planned shutdown, unless one is running or the server is being
    stopped. Returns whether it was requested."""
    if state.server.checkpoint is not None or isinstance(state.running_effect, Stop):
        return False
    state.process.checkpoints += 1
    state.server.checkpoint = Checkpoint(state.process.checkpoints)
    state.out.append(state.server.checkpoint)
    return True


def probe(state: State, name: str) -> None:
    """Request a test connection to a peer's PostgreSQL, unless one is pending or recent. Probes are
    more frequent just after the peer's agent has ended, since a dying server may still answer the
    first."""
    peer = state.peer(name)
    every = FAILOVER_TICK if state.now - peer.closed_at < LATE_AFTER else HEARTBEAT
    if not peer.probing and state.now - peer.probe_asked_at >= every:
        peer.probing = True
        peer.probe_asked_at = state.now
        state.out.append(Probe(name))


def new_incarnation(durable: Durable, stage: Stage) -> Durable:
    """The stored state with a new identity (incarnation) for this member, which may lack commits
    that it has confirmed, for example after the coming clone or rewind.

    The number in the new id is at least the register's version. So a member whose stored state was
    restored from an old snapshot does not count up through its former ids again, provided that it
    has since seen a register whose version is above their numbers.
    """
    base = durable.incarnation.base
    seq = durable.register.seq if durable.register is not None else 0
    count = max(durable.incarnation_count + 1, seq)
    return replace(
        durable,
        incarnation=Incarnation(name=durable.incarnation.name, id=f"{base}.{count}"),
        stage=stage,
        incarnation_count=count,
        cascaded_from=NOBODY,
        cascaded_in_term=0,
        promoting=0,
        promoted=0,
    )


def renew_incarnation(state: State) -> None:
    """Give this member a new identity (incarnation) because it has lost WAL, so that no election
    relies on it for earlier commits. The term of its last promotion is kept, or the member would
    seem to have been promoted manually."""
    renewed = new_incarnation(state.durable, state.durable.stage)
    state.durable = replace(renewed, promoted=state.durable.promoted)
    state.server.vote = None


def restart_if_sessions_fail(state: State) -> bool:
    """Stop PostgreSQL if new sessions keep failing and a restart is due; returns whether it is due.
    A later decision starts the server again."""
    if not needs_restart(state):
        return False
    state.explain("restarting", f"{why_unfit(state)}; restarting PostgreSQL")
    if request(state, Stop(immediate=False)):
        state.process.restarted_for_fault_at = state.now
        state.announce("restart", state.why)
    return True


def why_dcs_unavailable(state: State) -> str:
    """Why the DCS does not count as reachable; empty if it does. Without the DCS, no member can
    become the primary, and a stopped primary cannot start again."""
    if state.dcs.lost:
        return Reason("dcs_lost", "the DCS lost data, so no member can become the primary")
    if not state.dcs.ok or state.now - state.dcs.read_at > DCS_FRESH:
        why = state.dcs.error or f"no response for {state.now - state.dcs.read_at:.0f} s"
        return Reason(
            "dcs_unavailable",
            f"the DCS is unavailable ({why}), so no member can become the primary",
        )
    return ""

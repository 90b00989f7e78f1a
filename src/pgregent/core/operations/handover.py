"""The last steps of a switchover: the primary shuts down cleanly, and records a standby that has
replayed all its WAL as the new primary.

Changes: operations.
"""

from dataclasses import replace

from pgregent.core.effects import Stop
from pgregent.core.events import Switchover
from pgregent.core.failover.replay_lag import is_behind
from pgregent.core.failover.slot_preference import missing_slots
from pgregent.core.fitness.scripts import ensure_before_stop
from pgregent.core.heartbeats.heartbeat import record_of, serving
from pgregent.core.minor_releases import may_get_role
from pgregent.core.quorum import retire_sync_sets
from pgregent.core.reasons import Reason
from pgregent.core.register_writes import write_new_term
from pgregent.core.requests import begin_checkpoint, request
from pgregent.core.routing.poolers import ensure_paused
from pgregent.core.state import State
from pgregent.core.state.operations import Shutdown
from pgregent.core.state.roles import Primary
from pgregent.core.synchronous.sites import is_allowed, is_local, site_of
from pgregent.core.synchronous.sync_sets import (
    make_sync_set,
    may_count,
    spare_standbys,
    with_sync_set,
)
from pgregent.core.timing import SETTLE_TIME, STEP_TIMEOUT
from pgregent.core.types.observation import PgState
from pgregent.core.types.record import Record
from pgregent.core.types.register import (
    SWITCHOVER_FROM,
    Incarnation,
    Position,
    Register,
    SyncSet,
    Term,
)
from pgregent.core.types.settings import site_key
from pgregent.core.wal.timelines import MAX_TERMS

SHUTDOWN_RECORD_SIZE = 1024
"""An upper bound, in bytes, for the shutdown checkpoint's record and page headers."""


def candidate(state: State, asked: Switchover | None = None) -> Record | None:
    """The best standby to take over from this primary (see `_candidate_rank`), or None. In a
    requested switchover it must match the request, reach the DCS and have all logical slots. If the
    primary is just shutting down, the last two are only preferences."""
    asked = asked or (state.operations.switchover.request if state.operations.switchover else None)
    able = possible_candidates(state)
    if asked is not None:
        named = (r for r in able if is_requested(state, asked, r.incarnation.name))
        able = [r for r in named if r.dcs_ok and not missing_slots(state, r)]
    preferred = asked.preferred if asked is not None else ""
    return max(able, key=lambda one: _candidate_rank(state, one, able, preferred), default=None)


def is_requested(state: State, asked: Switchover, name: str) -> bool:
    """Whether the member `name` matches the candidate and site, if any, that the request names."""
    is_there = not asked.site or site_key(asked.site) == site_of(state, name) != ""
    return is_there and asked.candidate in ("", name)


def possible_candidates(state: State) -> list[Record]:
    """The standbys that a switchover could promote. They are eligible, not shutting down, and
    either in the register's standby set or streaming from this primary as spares for that set. In
    asynchronous mode, cascading standbys qualify too."""
    register = state.register
    if register is None or not register.sync_sets:
        return []
    members = (*register.sync_set.members, *_streaming_spares(state, register))
    return [
        record
        for record in state.recent_records()
        if (record.incarnation in members or _is_async_cascading(state, register, record))
        and record.eligible
        and may_get_role(state, record)
        and record.state is PgState.STANDBY
        and not record.leaving
    ]


def _streaming_spares(state: State, register: Register) -> list[Incarnation]:
    """The spare standbys, outside the synchronous standby set, that stream directly from this
    primary. Commits do not wait for them, but a switchover can still promote one: it has every
    commit once it has replayed the shutdown checkpoint."""
    role = state.role
    return [
        record.incarnation
        for record in spare_standbys(state, register)
        if isinstance(role, Primary)
        and role.is_upstream_of(record.incarnation)
        and record.upstream == state.me.name
        and not record.has_cascaded_wal
    ]


def _is_async_cascading(state: State, register: Register, record: Record) -> bool:
    streams = record.streaming and record.upstream_timeline == register.term
    return streams and not (state.settings.synchronous or record.is_unsupported)


def could_commit(state: State, primary: Incarnation) -> bool:
    """Whether commits could complete if the member `primary` were the primary: with
    synchronous_mode_strict it needs a synchronous standby. The local member counts as a possible
    standby, unless it is shutting down."""
    if not state.settings.minimum_k:
        return True
    others = [r for r in (record_of(state), *state.recent_records()) if r.incarnation != primary]
    streaming = {r.incarnation.name: r for r in others if _would_stream(state, r)}
    # A standby ignores its tag replicatefrom only if there is no such member; see cascading.py.
    allowed = (r for r in others if is_allowed(state, primary.name, r.incarnation.name))
    cascades = any(may_count(state, r) and not (r.replicate_from or r.nostream) for r in allowed)
    direct = (r for r in streaming.values() if not (cascades and r.replicate_from in streaming))
    standbys = tuple(r.incarnation for r in direct if may_count(state, r))
    return not make_sync_set(state, primary, standbys).strict


def _would_stream(state: State, record: Record) -> bool:
    """Whether the member of `record` can be expected to stream from the new primary after a
    switchover. A standby whose stream ended only because this primary stopped still counts."""
    streamed = isinstance(state.role, Primary) and state.role.is_upstream_of(record.incarnation)
    works = record.state is PgState.STANDBY and (record.streaming or streamed)
    is_sound = record.incarnation == state.me or (works and not record.stalled)
    return is_sound and not (record.nostream or record.leaving)


def _candidate_rank(
    state: State, record: Record, able: list[Record], preferred: str
) -> tuple[int, ...]:
    """The sort key of a switchover candidate; the highest wins. The failover priority outranks the
    amount of WAL, because under load the reported LSNs differ by chance."""
    waits = state.running or state.now - state.process.exited_at < SETTLE_TIME
    keeps_up = waits or record.replay_lsn > state.postgres.checkpoint_lsn
    missing = len(missing_slots(state, record))
    needed = record.dcs_ok, -missing, could_commit(state, record.incarnation)
    fit = *needed, record.priority > 0, not is_behind(record, able), keeps_up
    is_synchronous = state.register and state.register.sync_set.waits_for(record.incarnation)
    near = is_local(state, record.incarnation.name, state.me.name), bool(is_synchronous)
    wish = (record.priority, record.incarnation.name == preferred) if keeps_up else (0, False)
    return *fit, *near, *wish, _wal_end(record)


def _wal_end(record: Record) -> int:
    return record.position.lsn if record.position is not None else 0


def ensure_ready_to_stop(state: State, operation: Shutdown) -> bool:
    """Prepare a planned stop of PostgreSQL: pause the connection poolers if this is a serving
    primary, then run the before_stop script. Returns whether both steps are done."""
    paused = (
        isinstance(state.running_effect, Stop)
        or not serving(state)
        or ensure_paused(state, operation)
    )
    return paused and ensure_before_stop(state)


def ensure_checkpointed(state: State, operation: Shutdown, doing: Reason) -> bool:
    """Run a checkpoint once before this planned stop. Returns whether it has ended."""
    if not operation.checkpointed:
        begin_checkpoint(state)
        state.operations.preparing = doing + ": running a checkpoint to shorten the shutdown"
    return operation.checkpointed


def stop_to_hand_over(state: State, operation: Shutdown, doing: Reason) -> None:
    """Shut the primary down cleanly for a switchover. During the shutdown, the entry point (the
    clients' proxy) makes new connections wait."""
    state.why = doing + ": holding new connections at the entry point and stopping PostgreSQL"
    operation.holding = True
    if not isinstance(state.running_effect, Stop):
        request(state, Stop(immediate=False, hands_over=True), preempt=True)


def hand_over(state: State, register: Register, operation: Shutdown) -> bool:
    """After the primary has stopped, record a standby as the new primary once it has replayed the
    shutdown checkpoint. True while that is in progress; False if it is impossible or too late."""
    postgres = state.postgres
    if state.operations.cluster_stops or register.electing:
        return False
    if state.durable.promoted != register.term:
        return False
    since = (state.operations.switchover or operation).since
    if state.now - max(state.process.exited_at, since) > STEP_TIMEOUT:
        return False
    if postgres.disk_timeline == 0:
        return True
    target = candidate(state)
    complete = postgres.clean and postgres.checkpoint_lsn
    if not complete or postgres.disk_timeline != register.term or target is None:
        return False
    state.explain(
        "switchover", f"waiting for {target.incarnation.name} to replay the shutdown checkpoint"
    )
    if target.replay_lsn > postgres.checkpoint_lsn:
        switched = with_switchover(state, register, target.incarnation, postgres.checkpoint_lsn)
        write_new_term(state, switched)
    return True


def with_switchover(state: State, register: Register, target: Incarnation, end: int) -> Register:
    """The register after a switchover to `target`; `end` is the LSN of the shutdown checkpoint. The
    old synchronous standby sets stay listed until a test commit has confirmed the new one."""
    term = 1 + max(register.newest_term, state.postgres.newest_history)
    why = f"{SWITCHOVER_FROM}{state.me.name} to {target.name}"
    asked = state.operations.switchover.request if state.operations.switchover else None
    is_failback = asked is not None and asked.is_failback
    is_chosen = asked is not None and not is_failback and bool(asked.candidate or asked.site)
    if asked is None:
        why += f", because {state.me.name} is shutting down"
    elif is_failback:
        why += ", as a failback"
    others = tuple(m for m in register.sync_set.members if m != target and _stays(state, m))
    others += tuple(m for m in _streaming_spares(state, register) if m not in (target, *others))
    # The shutdown checkpoint is the last record; the candidate's promotion will tell its exact end.
    entry = Term(
        term=term,
        primary=target,
        parent=register.term,
        start=end + SHUTDOWN_RECORD_SIZE,
        why=why,
        at=state.epoch,
        stored_switchover_from=state.me.name,
    )
    retired, proved = retire_sync_sets(register, {state.me: Position(register.term, end)})
    entry = replace(entry, by_choice=is_chosen, by_failback=is_failback, acknowledged_end=proved)
    return replace(
        register,
        seq=register.seq + 1,
        term=term,
        primary=target,
        sync_sets=with_sync_set(retired, _first_sync_set(state, target, others)),
        terms=(*register.terms, entry)[-MAX_TERMS:],
        why=why,
    )


def _first_sync_set(state: State, target: Incarnation, others: tuple[Incarnation, ...]) -> SyncSet:
    """The new primary's synchronous standby set, chosen from `others`. If synchronous_mode_strict
    would block its commits, they wait for this member instead, even if it is shutting down. It can
    then take over again if the new primary is lost."""
    sync_set = make_sync_set(state, target, others)
    if sync_set.strict and not (state.settings.nosync or state.settings.nostream):
        return make_sync_set(state, target, (state.me,))
    return sync_set


def _stays(state: State, member: Incarnation) -> bool:
    record = state.recent_record(member.name)
    return record is not None and record.incarnation == member and not record.leaving

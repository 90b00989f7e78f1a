"""The cut-over of `pgregent restore`: a prepared data directory replaces the cluster's data.

One member has recovered a backup beside its data directory, onto an unused timeline. Then:

1. It writes a register that names a new incarnation of it as the primary, and lists no earlier
   terms. Before this write nothing has changed; after it, every member finishes by itself.
2. Each member that sees this register stops its server, and sets its data aside. It does so before
   anything else, however late it returns, so old data never votes.
3. Once the old primary can acknowledge no commits, the member records that in the register, swaps
   the prepared directory in, and starts as any stopped primary does. The others clone it.

The old primary is fenced as in an election: it has stopped, or so many of its standbys have that it
gets no confirmations, or in asynchronous mode no lease.

Changes: durable, operations, process, rejoining, retries, role, server.
"""

from collections.abc import Collection
from dataclasses import replace

from pgregent.core.effects import SetAside, Stop
from pgregent.core.events import CutOver
from pgregent.core.failover.asynchronous import probe_old_primary
from pgregent.core.failover.damping import reset_damping
from pgregent.core.operations.accepted_loss import missing_members
from pgregent.core.operations.restart import end_restart
from pgregent.core.operations.switchover import end_switchover
from pgregent.core.reasons import NO_CLUSTER, PAUSED, SHUTTING_DOWN, Reason
from pgregent.core.register_writes import write_new_term, write_register
from pgregent.core.replication.upstream import primary_serves
from pgregent.core.requests import new_incarnation, request, why_dcs_unavailable
from pgregent.core.state import State
from pgregent.core.state.operations import CuttingOver
from pgregent.core.synchronous.sync_sets import single_server_set
from pgregent.core.timing import GONE_AFTER, surely_expired
from pgregent.core.types.durable import Durable, Stage
from pgregent.core.types.observation import PgState, Postgres
from pgregent.core.types.register import ANALYZING, Incarnation, Register, Restore, SyncSet, Term

FORMER_CLUSTERS = 8
"""How many system identifiers from before restores the register keeps. A member that was down
during a restore uses them to tell this cluster's old data from another cluster's data."""


def is_cut_over_due(durable: Durable) -> bool:
    """Whether the register records a `pgregent restore` that this member has yet to apply, so that
    its data directory may still hold the data from before the restore."""
    restore = durable.register.restore if durable.register is not None else None
    return restore is not None and restore.id != durable.restored


# --- the request -------------------------------------------------------------------------------


def restore_refusal(state: State, stopped: Collection[str]) -> str:
    """Why this member refuses to replace the cluster's data by a restored backup; empty if it
    agrees. The operator vouches that the `stopped` members run no PostgreSQL."""
    register = state.register
    if register is not None and (register.is_standby_cluster or state.settings.is_standby_cluster):
        return Reason(
            "standby_cluster",
            "this is a standby cluster: restore its upstream, or run `pgregent promote-cluster`",
        )
    if register is None or register.term == 0:
        return NO_CLUSTER
    committed = register.committed_upgrade
    if (
        register.pending_upgrade
        or register.kept_member
        or (committed and committed.phase == ANALYZING)
    ):
        return Reason("busy", "an upgrade is in progress")
    if state.operations.leaving is not None:
        return SHUTTING_DOWN
    if state.settings.paused:
        return PAUSED
    return why_dcs_unavailable(state) or _why_members_object(state, register, stopped)


def _why_members_object(state: State, register: Register, stopped: Collection[str]) -> str:
    silent = {member.name for member in missing_members(state, register)}
    records = {n: p.record for n, p in state.peers.items() if p.record and n not in silent}
    if older := sorted(name for name, record in records.items() if record.is_unsupported):
        return Reason("old_release", f"first upgrade pgregent on {', '.join(older)}")
    if running := sorted({state.me.name, *records} & {*stopped}):
        return Reason("still_running", f"--stopped: the agent of {', '.join(running)} is running")
    reached = {state.me.name, *records, *stopped}
    for sync_set in _unfenced(register):
        if not sync_set.can_elect(_named(sync_set, reached)):
            name = sync_set.primary.name
            return Reason(
                "still_running",
                f"{name} does not answer, and may go on acknowledging commits: start its agent, or "
                f"stop PostgreSQL there and add --stopped {name}",
            )
    return ""


def _unfenced(register: Register) -> tuple[SyncSet, ...]:
    """The synchronous standby sets with which a primary may still be acknowledging commits. These
    are the register's sets or, while a restore waits for the old primary to stop, the earlier
    sets."""
    return (register.restore.unfenced if register.restore else ()) or register.sync_sets


def _named(sync_set: SyncSet, names: Collection[str]) -> frozenset[Incarnation]:
    """Those of the set's primary and standbys that are in `names`, the members that have stopped
    or will stop for the restore. Incarnations are not compared, because a member whose data was
    replaced no longer runs its old server."""
    return frozenset(m for m in (sync_set.primary, *sync_set.members) if m.name in names)


def cut_over_refusal(state: State, asked: CutOver) -> str:
    """Why this member refuses to switch the cluster to the data directory that it has restored from
    a backup; empty if it agrees."""
    register = state.register
    if why := restore_refusal(state, asked.stopped):
        return why
    assert register is not None
    if asked.after != (register.restore.id if register.restore else 0):
        return Reason("state_changed", "another restore has replaced the cluster in the meantime")
    if asked.timeline <= register.newest_term:
        return Reason(
            "state_changed",
            f"the cluster has reached timeline {asked.timeline} in the meantime: restore again",
        )
    return ""


def begin_cut_over(state: State, asked: CutOver) -> None:
    """Begin to switch the cluster to this member's restored data. The member's new identity is
    first reserved on disk, because the DCS write that names it may succeed without a reply."""
    if state.operations.restore_work.request is None:
        renewed = new_incarnation(state.durable, Stage.NONE)
        state.durable = replace(state.durable, incarnation_count=renewed.incarnation_count)
        state.operations.restore_work.request = CuttingOver(state.now, asked, renewed.incarnation)
        state.operations.restore_work.failure = ""


def _store(state: State, register: Register, operation: CuttingOver) -> None:
    work = state.operations.restore_work
    if register.restore is not None and register.restore.member == operation.member:
        work.request = None
        return
    if state.dcs.cas is not None:
        return
    why = cut_over_refusal(state, operation.request)
    if not why and state.now - operation.since > GONE_AFTER:
        why = Reason("timed_out", f"the DCS has not stored it within {GONE_AFTER:.0f} s")
    if why:
        work.request = None
        work.failure = why
        state.announce("refused", f"restore: {why}")
        return
    write_new_term(state, _with_restore(state, register, operation))


def _with_restore(state: State, register: Register, operation: CuttingOver) -> Register:
    asked = operation.request
    member = operation.member
    last = register.restore
    old_primary = register.primary
    old_system_id = register.system_id
    old_until = state.epoch
    if last is not None and last.unfenced:
        # That restore never served.
        old_primary = last.old_primary
        old_system_id = last.old_system_id
        old_until = last.old_until
    former = dict.fromkeys((register.system_id, *(last.former_system_ids if last else ())))
    restore = Restore(
        id=register.seq + 1,
        member=member,
        term=asked.timeline,
        at=state.epoch,
        old_primary=old_primary,
        old_system_id=old_system_id,
        old_until=old_until,
        former_system_ids=tuple(former)[:FORMER_CLUSTERS],
        unfenced=_unfenced(register),
        stopped=asked.stopped,
        is_undo=asked.is_undo,
    )
    why = f"{member.name} starts the cluster from a restored backup"
    if asked.is_undo:
        why = f"{member.name} starts the cluster from the data that a restore had set aside"
    return replace(
        register,
        seq=restore.id,
        round=register.round + 1,
        term=asked.timeline,
        primary=member,
        sync_sets=(single_server_set(state, member),),
        electing=False,
        system_id=asked.system_id,
        terms=(
            Term(term=asked.timeline, primary=member, parent=0, start=0, why=why, at=state.epoch),
        ),
        why=why,
        restore=restore,
    )


# --- every member ------------------------------------------------------------------------------


def plan_cut_over(state: State, register: Register) -> bool:
    """Take this member's next step in switching the cluster to a restored backup. Returns False if
    no restore occupies the member, so that its ordinary logic runs."""
    work = state.operations.restore_work
    restore = register.restore
    if work.request is not None:
        _store(state, register, work.request)
    if restore is None:
        return False
    if is_cut_over_due(state.durable) and _replace_data(state, register, restore):
        return True
    if state.postgres.state is not PgState.ABSENT:
        work.is_emptied = False
    elif register.primary == restore.member != state.me and restore.member.name == state.me.name:
        state.explain(
            "restored_data_missing",
            "the restored data is missing: run `pgregent restore` again, or with --undo",
        )
        return True
    waits = work.is_emptied and state.running_effect is None and not primary_serves(state, register)
    if restore.unfenced or waits:
        state.explain(
            "restoring",
            f"restore: waiting for {register.primary.name} to start the restored cluster",
        )
    return bool(restore.unfenced or waits)


def _replace_data(state: State, register: Register, restore: Restore) -> bool:
    """For a restore, stop PostgreSQL and rename the data directory from before the restore. Returns
    False once this member has no such data in place."""
    postgres = state.postgres
    installs = _installs(state, register, restore)
    if isinstance(state.running_effect, SetAside):
        return True
    if state.me in register.named or _has_new_data(state, register, restore):
        if installs:
            _begin_with_new_data(state, restore, installed=True)
        state.durable = replace(state.durable, restored=restore.id)
        return False
    if state.has_foreign_data and postgres.system_id not in restore.former_system_ids:
        return False
    _end_operations(state)
    state.explain("restoring", "restore: stopping the old cluster's PostgreSQL")
    unseen = postgres.state is PgState.STOPPED and not (
        postgres.disk_timeline or postgres.control_error
    )
    waited = state.now - max(state.started_at, state.process.exited_at)
    if (
        state.running_effect is None
        and (unseen or postgres == Postgres())
        and waited < state.settings.startup_grace
    ):
        return True
    if not state.stopped or state.running_effect is not None:
        immediate = postgres.state is PgState.UNKNOWN or state.is_suspended
        request(
            state,
            Stop(immediate=immediate),
            preempt=immediate or not isinstance(state.running_effect, Stop),
        )
    elif installs and restore.unfenced:
        _await_fence(state, register, restore)
    else:
        state.explain("restoring", "restore: setting the old data aside")
        request(
            state,
            SetAside(
                restore=restore, install=installs, has_data=postgres.state is not PgState.ABSENT
            ),
        )
    return True


def _installs(state: State, register: Register, restore: Restore) -> bool:
    """Whether this member has recovered the backup, and the register still names it as the restored
    cluster's primary. It then has to move the recovered directory into place."""
    is_mine = (restore.member.name, restore.member.base) == (state.me.name, state.me.base)
    return is_mine and (register.primary, register.term) == (restore.member, restore.term)


def _has_new_data(state: State, register: Register, restore: Restore) -> bool:
    """Whether this member's data directory is from after the restore: it has the cluster's system
    identifier, and a timeline that the old data never reached."""
    postgres = state.postgres
    timeline = postgres.position.timeline if postgres.position else postgres.disk_timeline
    return postgres.system_id == register.system_id and timeline >= restore.term


def _end_operations(state: State) -> None:
    why = Reason("restoring", "the cluster is being restored")
    end_restart(state, why)
    if state.operations.switchover is not None:
        end_switchover(state, why)
    state.operations.reinit = state.operations.demotion = state.server.vote = None


def _await_fence(state: State, register: Register, restore: Restore) -> None:
    """Wait until the primary from before the restore can acknowledge no more commits. Then record
    that in the register, which allows the restored primary to start."""
    records = (peer.record for peer in state.peers.values() if peer.record is not None)
    done = {r.incarnation.name for r in records if r.restored == restore.id}
    done |= {state.me.name, *restore.stopped}
    open_sets = [s for s in restore.unfenced if s.primary.name not in done]
    reasons = (_why_unfenced(state, restore, sync_set, done) for sync_set in open_sets)
    if why := next(filter(None, reasons), None):
        state.explain(why.code, f"restore: {why}")
        return
    state.explain("restoring", "restore: recording in the DCS that the old cluster has stopped")
    fenced = replace(restore, unfenced=())
    write_register(state, replace(register, seq=register.seq + 1, restore=fenced))


def _why_unfenced(
    state: State, restore: Restore, sync_set: SyncSet, done: set[str]
) -> Reason | None:
    name = sync_set.primary.name
    if not sync_set.can_elect(_named(sync_set, done)):
        return Reason(
            "waiting_for_old_primary",
            f"waiting for the old primary {name} to stop; if its agent is gone, stop PostgreSQL "
            f"there and restore again with --stopped {name}",
        )
    if not sync_set.lease:
        return None
    since = state.operations.restore_work.unrenewed_since.setdefault(
        (restore.id, sync_set), state.now
    )
    over = since + surely_expired(sync_set.lease)
    if state.now < over:
        return Reason(
            "waiting_for_old_primary",
            f"waiting for the old primary {name} to stop, or for its lease to expire",
        )
    return probe_old_primary(state, sync_set.primary, over)


def note_set_aside(state: State, effect: SetAside) -> None:
    """Note that a restore has renamed this member's old data directory. Unless the restored
    directory has taken its place, the member continues without data, and will be cloned."""
    register = state.register
    restore = effect.restore
    assert register is not None
    if effect.install and state.postgres.state is not PgState.ABSENT:
        return  # The next decision checks the directory, as it would after a crash.
    # A member that is added much later takes the usual way.
    state.operations.restore_work.is_emptied = effect.has_data or not register.sync_set.members
    _begin_with_new_data(state, restore, installed=False)


def _begin_with_new_data(state: State, restore: Restore, *, installed: bool) -> None:
    """After a restore, give this member a new identity, and reset all state about its old data.
    `installed`: the restored directory is in place here, so this member is the new primary."""
    durable = replace(
        new_incarnation(state.durable, Stage.NONE), followed_while_starting=0, may_start=True
    )
    if installed:
        durable = replace(durable, incarnation=restore.member, promoted=restore.term)
    state.durable = replace(durable, restored=restore.id)
    state.forget_data()
    state.process.start_failures = state.process.promotions_failed = 0
    state.process.start_error = ""
    state.retries.failed.clear()
    reset_damping(state, restore.term)

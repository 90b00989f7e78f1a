"""Restores the register after the DCS was emptied, or restored from a backup.

Members save a register before they act on it, so their copies show everything that anybody acted
on. The primary of the newest copy restores it once enough members of its sync set confirm the loss
and hold the same copy: the others alone could not have elected another primary. Only the last sync
set counts, since the write that drops the older ones may have succeeded without a reply. A primary
whose sync set lists no standbys needs no confirmation.

If the newest copy is from an election or a switchover, or members have voted early under it, there
may be a new primary that no reachable member knows of. In that case, and if too many members are
missing, only the operator can confirm that nothing is lost, or accept the loss.

tests/core/models/dcs_restore.py checks this argument.

Changes: dcs, durable.
"""

from dataclasses import replace

from pgregent.core.effects import WriteRegister
from pgregent.core.failover.early_votes import has_voted_early
from pgregent.core.primary.in_place_restore import is_restored, others_have_no_data, serving_backup
from pgregent.core.state import State
from pgregent.core.state.dcs import RegisterLoss
from pgregent.core.synchronous.sync_sets import single_server_set, with_sync_set, working_standbys
from pgregent.core.timing import TICK
from pgregent.core.types.durable import Stage
from pgregent.core.types.observation import PgState, Postgres
from pgregent.core.types.register import NOBODY, Incarnation, Register, Term
from pgregent.core.wal import skipped_timelines

SEQ_JUMP = 10
"""When the register is restored, its version (`seq`) and election round grow by at least this much,
or to the Unix time in milliseconds if that is more. If a round number were reused, votes from the
earlier election would count again."""
_ELECTION_UNKNOWN = (
    "an election was in progress, and its result is unknown: run `pgregent dcs restore`"
)


def plan_lost_register(state: State, loss: RegisterLoss) -> None:
    """After the DCS has lost the register, write this member's copy back if that is safe."""
    register = state.register
    if register is None or state.dcs.cas is not None or state.now - state.dcs.cas_failed_at < TICK:
        return
    if state.postgres == Postgres() and state.now - state.started_at < state.settings.startup_grace:
        return  # Its data directory has not been checked yet, and may hold a restored backup.
    if is_restored(state, register):
        loss.blocker = "waiting until all other members report empty data directories"
        is_newer = state.postgres.disk_timeline > register.term
        if is_newer and loss.seq == 0 and others_have_no_data(state, register):
            begun = serving_backup(state, register)
            _write(state, loss, begun, begun.why)
        return
    loss.blocker = _why_register_is_not_recreated(state, loss, register)
    if not loss.blocker and register.term == 0:
        # The cluster was not created yet. A member that knows more has a newer copy.
        state.dcs.cas = WriteRegister(loss.seq, register)
        state.out.append(state.dcs.cas)
    elif not loss.blocker:
        why = "the DCS lost data; its keys were restored from the members' copies"
        _write(state, loss, register, why)


def recreate_register_on_request(state: State, seq: int) -> None:
    """Carry out `pgregent dcs restore`: write this member's copy of the register to the DCS,
    although unreachable members may have a newer copy. Does nothing unless the DCS has lost the
    register and the copy still has the version `seq` that the operator was shown."""
    register = state.register
    loss = state.dcs.loss
    if register is None or register.seq != seq or loss is None or state.dcs.cas is not None:
        return
    why = "the DCS lost data; its keys were restored by `pgregent dcs restore`"
    newest = register.newest_term
    # A primary that is missing may have acknowledged commits alone: its WAL must not be rewound.
    primary = state.recent_record(register.primary.name)
    end = state.postgres.position
    is_there = state.is_primary or (primary is not None and primary.incarnation == register.primary)
    lost_from = 0 if is_there else end.lsn if end is not None else 1
    skipped = Term(
        term=newest + skipped_timelines.AFTER_LOST_REGISTER,
        primary=NOBODY,
        parent=0,
        start=lost_from,
        why=why,
        at=state.epoch,
    )
    restored = replace(register, terms=(*register.terms, skipped))
    if _is_left_alone(state, register) and (alone := single_server_set(state, state.me)).is_alone:
        restored = replace(restored, sync_sets=with_sync_set(register, alone))
    if not state.is_primary:
        state.dcs.restore_requested_at = state.now
    _write(state, loss, restored, why)


def _is_left_alone(state: State, register: Register) -> bool:
    """Whether this is a primary in strict mode that has its data, and no standby left."""
    if not (state.settings.minimum_k and state.is_primary and register.term):
        return False
    has_data = state.postgres.state is not PgState.ABSENT and state.durable.stage is Stage.NONE
    return has_data and state.durable.promoted == register.term and not working_standbys(state)


def _write(state: State, loss: RegisterLoss, register: Register, why: str) -> None:
    known = max(register.seq, register.round, state.durable.dcs_restore_seq)
    fresh = max(known + SEQ_JUMP, int(state.epoch * 1000))
    state.durable = replace(state.durable, dcs_restore_seq=fresh)
    again = replace(register, seq=fresh, round=fresh, electing=False, why=why)
    state.dcs.cas = WriteRegister(loss.seq, again)
    state.out.append(state.dcs.cas)


def _why_register_is_not_recreated(state: State, loss: RegisterLoss, register: Register) -> str:
    """Why this member may not restore the register; empty if it may."""
    primary = register.primary
    if register.term == 0:
        return "" if primary == state.me else f"{primary.name} has to create the cluster"
    if state.in_election:
        return _ELECTION_UNKNOWN
    if state.durable.handover_seq == register.seq:
        return (
            "a switchover or an upgrade was in progress, and its result is unknown: run "
            "`pgregent dcs restore`"
        )
    if primary != state.me:
        return f"waiting for the agent of primary {primary.name} to write the DCS keys again"
    absent = register.named - _members_confirming_loss(state, loss, register)
    if not register.sync_set.can_elect(absent):
        return ""
    if any(has_voted_early(record, register) for record in state.recent_records()):
        return _ELECTION_UNKNOWN
    names = " or ".join(sorted(m.name for m in absent))
    return f"waiting for {names}, which could have elected another primary in the meantime"


def _members_confirming_loss(
    state: State, loss: RegisterLoss, register: Register
) -> set[Incarnation]:
    """This member, and the members that have the same copy of the register and also report that the
    DCS has lost it. A report counts only if it was sent after this member noticed the loss."""
    return {state.me} | {
        record.incarnation
        for record in state.recent_records()
        if record.dcs_lost
        and record.register is not None
        and record.register.is_copy_of(register)
        and not has_voted_early(record, register)
        and record.heard.get(state.me.name, -1) >= loss.beat
    }

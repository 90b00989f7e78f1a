"""Rolls a major upgrade back. One standby, the kept member, stays on the old version, and can
become its primary.

The kept member has all WAL of the old cluster before the upgrade is committed. From then on its
server stays stopped, until the operator finishes the upgrade or rolls it back.

The register stores a rollback as a committed upgrade to the old version, for which no member has
built a data directory. So the other members switch to the old binaries and are cloned. All commits
made on the new version are lost, and the register marks that as for `failover --accept-loss`.

Changes: operations.
"""

from dataclasses import replace

from pgregent.core.effects import Start, Stop
from pgregent.core.events import RollBackUpgrade
from pgregent.core.operations.accepted_loss import with_loss_accepted
from pgregent.core.reasons import PAUSED, SHUTTING_DOWN, Reason
from pgregent.core.register_writes import write_new_term
from pgregent.core.requests import request, why_dcs_unavailable
from pgregent.core.state import State
from pgregent.core.state.operations import RollingBack
from pgregent.core.timing import DRIFT, asynchronous_lease
from pgregent.core.types.durable import Stage
from pgregent.core.types.observation import PgState
from pgregent.core.types.record import UpgradeReport, Vote
from pgregent.core.types.register import ANALYZING, Position, Register, Upgrade


def keep_refusal(state: State, register: Register, name: str) -> str:
    """Why the standby `name` cannot stay on the old version during a major upgrade, to allow a
    rollback; empty if it can."""
    if name == state.me.name:
        return Reason("is_primary", f"{name} is the primary, and only a standby can be kept")
    record = state.recent_record(name)
    if record is None or not record.streaming:
        return Reason(
            "no_candidate", f"{name} is not a streaming standby, so it would lack the last commits"
        )
    others = [member for member in register.sync_set.members if member.name != name]
    if len(others) < state.settings.minimum_k:
        return Reason(
            "still_needed",
            f"without {name}, commits would block: add a standby, or see synchronous_mode_strict",
        )
    return ""


def report_when_complete(state: State, upgrade: Upgrade) -> None:
    """On the standby that stays on the old version, report to the upgrading primary once the
    primary's shutdown checkpoint, and so every commit, has arrived here."""
    if _has_all_commits(state, upgrade):
        state.operations.upgrade_work.report = UpgradeReport(upgrade.id)


def _has_all_commits(state: State, upgrade: Upgrade) -> bool:
    end = state.postgres.position
    on_timeline = end is not None and end.timeline == upgrade.from_term
    return on_timeline and end is not None and end.lsn > upgrade.checkpoint_lsn


def rollback_refusal(state: State) -> str:
    """Why this member refuses to roll back a major upgrade by becoming the primary with the old
    version's data that it has kept; empty if it agrees."""
    upgrade = state.register.committed_upgrade if state.register is not None else None
    if upgrade is None or not state.is_kept:
        return Reason("not_kept", f"{state.me.name} does not keep the old version")
    if state.postgres.system_id != upgrade.old_system_id or state.durable.stage is not Stage.NONE:
        return Reason(
            "unusable_data",
            "the data directory is not the old cluster's, or postgresql.bin_dir has changed",
        )
    if state.postgres.was_primary:
        return Reason("unusable_data", "the kept data directory was promoted manually")
    if state.operations.leaving is not None:
        return SHUTTING_DOWN
    if state.settings.paused:
        return PAUSED
    return why_dcs_unavailable(state)


def begin_rollback(state: State, asked: RollBackUpgrade) -> None:
    """Accept the request to roll back a major upgrade. It is ignored if a rollback is in progress,
    or if it names another upgrade than the committed one."""
    upgrade = state.register.committed_upgrade if state.register is not None else None
    if (
        state.operations.upgrade_work.rollback is None
        and upgrade is not None
        and upgrade.id == asked.id
    ):
        state.operations.upgrade_work.rollback = RollingBack(state.now, asked)
        state.operations.upgrade_work.rollback_failure = ""


def plan_kept(state: State, register: Register, upgrade: Upgrade) -> None:
    """On the standby that stayed on the old version in a major upgrade, keep PostgreSQL stopped, or
    carry out the rollback if the operator has requested one."""
    own = state.operations.upgrade_work
    if own.rollback is not None:
        if not (why := _plan_rollback(state, register, upgrade, own.rollback)):
            return
        own.rollback = None
        own.rollback_failure = why
        state.announce("refused", f"upgrade: no rollback: {why}")
    state.explain("kept", "kept on the old version, and stopped until `pgregent upgrade --finish`")
    if (
        state.running
        or state.postgres.state is PgState.STARTING
        or state.running_effect is not None
    ):
        request(state, Stop(immediate=False), preempt=not isinstance(state.running_effect, Stop))


def _plan_rollback(
    state: State, register: Register, upgrade: Upgrade, operation: RollingBack
) -> str:
    """Take the next step of an upgrade's rollback; returns why it has failed, or else an empty
    string. The new version keeps serving until the old server here has started, and has been found
    to have all commits from before the upgrade."""
    postgres = state.postgres
    if state.now - operation.since > state.settings.primary_start_timeout:
        return Reason("timed_out", f"not finished within primary_start_timeout: {state.why}")
    state.explain("upgrading", "upgrade: starting the old version for a rollback")
    if state.running_effect is not None or postgres.state in (PgState.STARTING, PgState.UNKNOWN):
        return ""
    if why := rollback_refusal(state):
        return why
    if postgres.state is PgState.STOPPED and not operation.started:
        operation.started = request(state, Start(register.term, None, None))
    elif postgres.state is not PgState.STANDBY:
        cause = state.process.start_error or "read PostgreSQL's log; see docs/monitoring.md#logs"
        return Reason("unusable_data", f"the old version does not start: {cause}")
    elif postgres.position is not None:
        if not _has_all_commits(state, upgrade):
            return Reason(
                "unusable_data", "the kept data directory lacks commits from before the upgrade"
            )
        state.explain("upgrading", "upgrade: storing the rollback in the DCS")
        write_new_term(state, _rolled_back(state, register, operation.request, postgres.position))
    return ""


def _rolled_back(
    state: State, register: Register, asked: RollBackUpgrade, end: Position
) -> Register:
    why = f"rolled back to PostgreSQL {asked.major}, giving up the commits since the upgrade"
    own = Vote(
        round=register.round,
        position=end,
        newest_history=state.postgres.newest_history,
        eligible=True,
    )
    promoted = with_loss_accepted(state, register, {state.me: own}, why)
    upgrade = Upgrade(
        id=promoted.seq,
        phase=ANALYZING,
        bin_dir=asked.bin_dir,
        major=asked.major,
        term=promoted.term,
        from_term=register.term,
        round=register.round,
        old_system_id=register.system_id,
        start_lsn=end.lsn,
        is_rollback=True,
    )
    return replace(promoted, system_id=state.postgres.system_id, upgrade=upgrade)


def awaits_new_version(state: State, upgrade: Upgrade) -> bool:
    """Whether the primary of a rolled-back upgrade must still wait for the new version's primary to
    stop. It waits for an unreachable member only as long as a primary's lease lasts; after that, it
    relies on the operator's word that the member is stopped."""
    waited = state.now - max(state.dcs.register_seen_at, state.started_at)
    settings = state.settings
    lease = settings.lease if settings.synchronous else asynchronous_lease(settings)
    for name in sorted(state.peers):
        record = state.recent_record(name)
        if record is None:
            last = state.last_record(name)  # It may have missed a change of the timeout.
            its_timeout = last.failover_timeout if last is not None else None
            may_write = waited < max(lease, its_timeout or 0.0) * DRIFT
        else:
            informed = record.register is not None and record.register.seq >= upgrade.id
            may_write = not informed or record.state in (PgState.PRIMARY, PgState.UNKNOWN)
        if may_write:
            state.explain(
                "upgrading", f"upgrade: rolling back: waiting for {name} to stop the new version"
            )
            return True
    return False

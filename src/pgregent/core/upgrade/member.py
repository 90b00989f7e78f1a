"""Every member's part in a major upgrade: it builds, installs or removes the new version's data
directory, according to the upgrade's phase in the register.

`Durable.upgrade` is saved before any file is touched. The stopped primary starts no server until
the register shows the upgrade as committed or cancelled. Each member then installs or removes its
new data directory before it starts PostgreSQL.

Changes: durable, operations, postgres, process, rejoining, role.
"""

from dataclasses import replace

from pgregent.core.effects import (
    ConcludeUpgrade,
    CopyUpgrade,
    DrainConsumers,
    InstallUpgrade,
    PrepareUpgrade,
    RemoveOldVersion,
    RevertUpgrade,
    RunUpgrade,
    Stop,
    UpgradeEffect,
)
from pgregent.core.events import Installed, Upgraded, UpgradeEnded
from pgregent.core.requests import new_incarnation, request
from pgregent.core.retries import may_attempt, note_failure, note_success
from pgregent.core.state import State
from pgregent.core.state.operations import Restarting
from pgregent.core.types.durable import Durable, Stage
from pgregent.core.types.observation import PgState, Postgres
from pgregent.core.types.record import UpgradeReport
from pgregent.core.types.register import NOBODY, Register, Upgrade


def ensure_step(state: State, effect: UpgradeEffect) -> None:
    """Start this step of a major upgrade, replacing any other running step. Does nothing if the
    same step is running already, or failed too recently to be retried."""
    own = state.operations.upgrade_work
    if own.effect != effect and may_attempt(state, effect):
        own.effect = effect
        state.out.append(effect)


def record_upgrade_files(state: State, upgrade: Upgrade) -> None:
    """Record on disk that this member may have created files for this major upgrade, so that they
    are installed or removed even after a crash."""
    if state.durable.upgrade != upgrade.id:
        state.durable = replace(state.durable, upgrade=upgrade.id)


def has_unsettled_files(durable: Durable) -> bool:
    """Whether this member has yet to complete or undo a major upgrade on disk, so that its data
    directory may be missing, disabled or of the wrong PostgreSQL version."""
    committed = durable.register.committed_upgrade if durable.register is not None else None
    return bool(durable.upgrade) or (committed is not None and committed.id != durable.upgraded)


def plan_install(state: State, register: Register, upgrade: Upgrade) -> bool:
    """Stop PostgreSQL and switch this member to the version of a committed major upgrade. Returns
    False if that version is already running here."""
    postgres = state.postgres
    record_upgrade_files(state, upgrade)
    if state.running and postgres.system_id == register.system_id:
        # `durable.upgrade` stays set, since files of a rolled-back upgrade may remain.
        state.durable = replace(state.durable, upgraded=upgrade.id)
        return False
    state.explain("upgrading", f"upgrade: changing to PostgreSQL {upgrade.major}")
    if postgres == Postgres() and state.now - state.started_at < state.settings.startup_grace:
        pass  # This agent has yet to see whether a server runs.
    elif not state.stopped or state.running_effect is not None:
        # In a rollback, nothing more of this server's is needed.
        stop = Stop(immediate=upgrade.is_rollback)
        request(state, stop, preempt=not isinstance(state.running_effect, Stop))
    else:
        keep = _may_keep(state, upgrade)
        is_restored = register.restore is not None and register.restore.id > upgrade.id
        is_optional = is_restored and not keep
        ensure_step(state, InstallUpgrade(upgrade, keep=keep, is_optional=is_optional))
    return True


def _may_keep(state: State, upgrade: Upgrade) -> bool:
    """Whether this member can use the data directory that it built in the upgrade, instead of being
    cloned. A standby that was promoted manually cannot: it has changed the hard-linked files that
    both versions share."""
    postgres = state.postgres
    wrote = postgres.was_primary and postgres.system_id == upgrade.old_system_id
    intact = state.durable.stage is Stage.NONE and (not wrote or upgrade.members[:1] == (state.me,))
    return intact and state.me in upgrade.members


def plan_revert(state: State) -> bool:
    """Remove the files of a cancelled upgrade. Returns True if PostgreSQL is not running, and must
    not start until they are gone; a running server can continue meanwhile."""
    ensure_step(state, RevertUpgrade())
    if not state.running:
        state.explain("upgrading", "upgrade: restoring the old cluster")
    return not state.running


def plan_copy(state: State, register: Register, upgrade: Upgrade) -> None:
    """Build this standby's data directory for the new major version. Its server of the old version
    keeps running, and can take over if the primary fails."""
    own = state.operations.upgrade_work
    if own.report is not None and own.report.id == upgrade.id:
        return
    if state.postgres.state is PgState.STANDBY and state.durable.stage is Stage.NONE:
        record_upgrade_files(state, upgrade)
        ensure_step(state, CopyUpgrade(upgrade, register.primary))


def report_if_unusable(state: State, upgrade: Upgrade) -> None:
    """Tell the stopped primary not to wait for this standby, if only a clone can help it: that
    needs a running primary."""
    own = state.operations.upgrade_work
    has_reported = own.report is not None and own.report.id == upgrade.id
    if state.durable.stage in (Stage.CLONE, Stage.REWIND) and not has_reported:
        own.report = UpgradeReport(upgrade.id, "its data has to be recloned")


def plan_removal_of_old_version(state: State, upgrade: Upgrade) -> None:
    """Remove the old version's data after a finished upgrade, unless this agent process already
    has."""
    if state.operations.upgrade_work.removed != upgrade.id:
        ensure_step(state, RemoveOldVersion(upgrade))


def handle_upgrade_result(state: State, answer: UpgradeEnded) -> None:
    """Record the success or failure of an upgrade step. The result is ignored if another step has
    been started since."""
    own = state.operations.upgrade_work
    effect = answer.effect
    if own.effect != effect:
        return
    own.effect = None
    if answer.postgres is not None and not state.running and state.running_effect is None:
        state.postgres = answer.postgres
        state.process.effects_done += 1  # Earlier observations may show the directory half-way.
    if answer.failure:
        _note_failure(state, effect, answer.failure)
        return
    note_success(state, effect)
    operation = state.operations.upgrade
    own.failed = None
    own.failures = 0
    match effect, answer.result:
        case PrepareUpgrade(), _ if operation is not None:
            operation.prepared = True
        case DrainConsumers(), _ if operation is not None:
            operation.drained = True
        case RunUpgrade(), Upgraded() as result if operation is not None:
            operation.result = result
            operation.progressed_at = state.now
        case CopyUpgrade(upgrade), _:
            own.report = UpgradeReport(upgrade.id)
        case InstallUpgrade(upgrade), Installed(usable):
            _note_installed(state, upgrade, usable)
        case RevertUpgrade(), _:
            state.durable = replace(state.durable, upgrade=0)
            own.report = None
        case ConcludeUpgrade(upgrade), _:
            own.concluded = upgrade.id
        case RemoveOldVersion(upgrade), _:
            own.removed = upgrade.id
        case _:
            pass


def _note_failure(state: State, effect: UpgradeEffect, failure: str) -> None:
    own = state.operations.upgrade_work
    if (own.failed, own.failure) != (effect, failure):
        state.announce("failed", f"upgrade: {failure}")
    own.failures = own.failures + 1 if own.failed == effect else 1
    own.failed = effect
    own.failure = failure
    note_failure(state, effect, failure)
    if isinstance(effect, CopyUpgrade):
        own.report = UpgradeReport(effect.upgrade.id, failure)
    if (
        isinstance(effect, PrepareUpgrade | DrainConsumers | RunUpgrade)
        and state.operations.upgrade
    ):
        state.operations.upgrade.failure = state.operations.upgrade.failure or failure


def _note_installed(state: State, upgrade: Upgrade, usable: bool) -> None:
    durable = replace(
        state.durable, upgrade=0, upgraded=upgrade.id, cascaded_from=NOBODY, cascaded_in_term=0
    )
    state.forget_data()
    state.durable = replace(durable, may_start=True)
    if not usable:
        why = f"this member has no data of PostgreSQL {upgrade.major}, and will be recloned"
        state.announce("upgrade", why)
        state.durable = new_incarnation(state.durable, Stage.CLONE)
    elif upgrade.members[:1] == (state.me,):
        state.durable = replace(state.durable, promoted=upgrade.term)
    end_upgrading(state)


def end_upgrading(state: State) -> None:
    """End the primary's upgrade operation. If the upgrade has stopped PostgreSQL, continue as a
    planned restart, so that the standbys start no failover and the poolers stay paused."""
    operation = state.operations.upgrade
    state.operations.upgrade = None
    register = state.register
    stays = state.is_primary and register is not None and not register.electing
    if operation is not None and operation.stopped and stays and state.operations.leaving is None:
        state.operations.restart = Restarting(
            since=state.now, pause=operation.pause, pause_limit=operation.pause_limit, stopped=True
        )

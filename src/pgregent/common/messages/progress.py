"""Tells from a status how far an operation has come.

An agent applies these functions to its own status, and lists the results under the operations' IDs.
A caller applies them itself only if no agent lists the ID: the agent has restarted, is of release
0.7, or was asked through Patroni's routes. So a success always rests on the operation's effect, and
never on the fact that it is no longer under way.
"""

from collections.abc import Callable, Mapping
from dataclasses import dataclass

from pgregent.common.messages.operations import StartSwitchover
from pgregent.common.messages.status import FAILED, RUNNING, SUCCEEDED, OperationStatus, Status
from pgregent.core.types import operation_kinds as kinds
from pgregent.core.types.register import ANALYZING, CANCELLED
from pgregent.core.types.settings import site_key

REMOVAL = "removal"
ACCEPTED_LOSS = "accepted_loss"
"""The kinds of operations besides those of `operation_kinds`, which heartbeats announce."""
_FORGOTTEN = "its agent gives no reason, and may have been restarted"


@dataclass(frozen=True, kw_only=True)
class Operation:
    """What the agent of `member` was asked to do in `term`. From the fields that its kind uses,
    `judge_operation` tells how it has ended."""

    kind: str
    member: str
    term: int
    id: str = ""
    """The ID in the agent's answer."""
    other: str = ""
    """The candidate of a switchover, or the member that is removed."""
    site: str = ""
    """The site to which a switchover leads."""
    postmaster: int | None = None
    """The process that a restart ends."""
    incarnation: str = ""
    """The data that a reinitialization replaces."""
    timeline: int = 0
    """The first timeline of a restored cluster."""
    upgrade_id: int = 0
    """The version of the register that begins a major upgrade."""

    @classmethod
    def of(cls, kind: str, before: Status) -> Operation:
        """Return an operation of the member that has reported this status before the request."""
        return cls(
            kind=kind,
            member=before.name,
            term=before.term,
            postmaster=before.processes.postmaster,
            incarnation=before.own.incarnation,
        )

    @classmethod
    def of_upgrade(cls, primary: str, term: int, upgrade_id: int) -> Operation:
        """Return a major upgrade. It has the same ID on all members."""
        return cls(
            kind=kinds.UPGRADE, member=primary, term=term, id=str(upgrade_id), upgrade_id=upgrade_id
        )

    @classmethod
    def of_switchover(cls, leader: str, request: StartSwitchover) -> Operation:
        """Return the switchover that this request starts on the member `leader`."""
        return cls(
            kind=kinds.SWITCHOVER,
            member=leader,
            term=request.term,
            other=request.candidate,
            site="" if request.candidate else request.site,
        )


@dataclass(frozen=True, slots=True, kw_only=True)
class _Result:
    outcome: str
    step: str
    code: str = ""


def _running(step: str) -> _Result:
    return _Result(outcome=RUNNING, step=step)


def _succeeded(step: str) -> _Result:
    return _Result(outcome=SUCCEEDED, step=step)


def _failed(why: str, code: str = "") -> _Result:
    return _Result(outcome=FAILED, step=why, code=code)


def judge_operation(operation: Operation, status: Status, *, has_begun: bool) -> OperationStatus:
    """Return the operation's progress according to `status`. It `has_begun` once the agent's core
    has taken the request: before that, an operation that is not under way has not failed."""
    has_ended = has_begun and not is_under_way(operation, status)
    found = _JUDGES[operation.kind](operation, status, has_ended)
    usual_codes = {RUNNING: status.state_code, FAILED: "operation_failed", SUCCEEDED: ""}
    return OperationStatus(
        id=operation.id,
        kind=operation.kind,
        step=found.step,
        outcome=found.outcome,
        code=found.code or usual_codes[found.outcome],
    )


def is_under_way(operation: Operation, status: Status) -> bool:
    """Whether the member whose status this is works on such an operation."""
    return {
        kinds.SWITCHOVER: status.switchover,
        kinds.RESTART: status.restarting,
        kinds.REINIT: status.reinitializing,
        # Release 0.7 shows it only in the heartbeat, where other work can hide it.
        kinds.UPGRADE: status.upgrading or status.own.operation == kinds.UPGRADE,
        kinds.ROLLBACK: status.rollback.under_way,
        kinds.RESTORE: status.restore.under_way,
        REMOVAL: operation.other in status.removing,
        ACCEPTED_LOSS: status.loss is not None and status.loss.under_way,
    }[operation.kind]


def _switchover(operation: Operation, status: Status, has_ended: bool) -> _Result:
    """Judge by any member's status. Only the old leader's can show that it has given up."""
    old = operation.member
    if status.state_code == "script" and status.name == status.leader:
        return _running(f"{status.name}: {status.own.why}")
    if status.standby_leader not in (None, old):
        return _new_leader(operation, status)
    if status.term > operation.term:
        if status.serving:
            return _new_leader(operation, status)
        return _running(f"new primary: {status.primary} for term {status.term}")
    if status.register and status.register.electing and status.register.longest_lease:
        return _running(f"write downtime: {status.own.why}")
    member = status.member(old)
    why = (member and member.why) or status.why
    if not (status.serving or status.standby_leader):
        return _running(f"write downtime: {why}")
    if has_ended and status.name == old:
        why = f"{old} is still the primary: {status.switchover_failure or _FORGOTTEN}"
        return _failed(why, status.switchover_failure_code)
    return _running(f"in progress: {why}")


def _new_leader(operation: Operation, status: Status) -> _Result:
    """Judge a switchover after which a new term serves, or a standby cluster has a new leader."""
    new = status.leader
    member = status.member(new)
    if new == operation.member:
        why = f"{new} is still the primary, after an election"
    elif operation.other not in ("", new):
        why = f"{new} became the primary instead of {operation.other}"
    elif operation.site and site_key((member and member.site) or "") != site_key(operation.site):
        why = f"{new} became the primary, but is not in site {operation.site}"
    elif status.standby_leader:
        return _succeeded(f"new standby leader: {new}")
    else:
        return _succeeded(f"new primary: {new} for term {status.term}")
    is_blocked = status.verdict.condition == "commits_blocked"
    return _failed(f"{why}; {status.why}" if is_blocked else why)


def _restart(operation: Operation, status: Status, has_ended: bool) -> _Result:
    is_new = status.processes.postmaster not in (None, operation.postmaster)
    if has_ended and not is_new:
        why = status.restart_failure or status.own.why
        return _failed(f"restart failed: {why}", status.restart_failure_code)
    works = status.state == "running" and (status.primary != status.name or status.serving)
    if is_new and works and not status.restarting:
        return _succeeded("restarted")
    return _running(status.own.why)


def _reinit(operation: Operation, status: Status, has_ended: bool) -> _Result:
    # A rewind changes the incarnation too, and so does a loss of WAL during the base backup.
    if status.rewound_from and status.rewound_from == operation.incarnation:
        return _failed("rebuild failed: it was canceled, and the old data was rewound")
    is_replaced = status.own.incarnation != operation.incarnation
    has_failed = bool(status.clone_failure) if is_replaced else has_ended
    if has_failed:
        return _failed(f"rebuild failed: {status.clone_failure or status.own.why}")
    if is_replaced and has_ended and status.reads_archive:
        return _succeeded("rebuilt and restoring WAL from the archive")
    if is_replaced and has_ended and status.own.state == "streaming":
        return _succeeded("rebuilt and streaming")
    return _running(status.own.why)


def _removal(operation: Operation, status: Status, has_ended: bool) -> _Result:
    is_listed = status.member(operation.other) is not None
    if is_listed and has_ended:
        return _failed(f"removal failed: {status.own.why}")
    # An agent that has just started does not know the members until it has read the DCS.
    if not is_listed and status.dcs.ok and not status.dcs.lost:
        return _succeeded("removed")
    return _running(status.own.why)


def _accepted_loss(operation: Operation, status: Status, has_ended: bool) -> _Result:
    if status.primary == status.name:
        if status.serving:
            return _succeeded("promoted")
    elif has_ended and (loss := status.loss):
        why = loss.given_up or status.own.why
        return _failed(f"promotion was canceled: {why}", loss.given_up_code)
    return _running(status.own.why)


def _restore(operation: Operation, status: Status, has_ended: bool) -> _Result:
    last = status.register.restore if status.register else None
    if last is not None and last.term == operation.timeline:
        if status.own.serving:
            return _succeeded("restored")
    elif has_ended:
        why = f"no restore is known: {status.restore.failure or _FORGOTTEN}; see `pgregent why`"
        return _failed(why, status.restore.failure_code)
    return _running(f"{status.name}: {status.own.why}")


def _rollback(operation: Operation, status: Status, has_ended: bool) -> _Result:
    if status.upgrade and status.upgrade.is_rollback:
        return _succeeded("rolled back")
    if has_ended:
        why = status.rollback.failure or "the upgrade was finished, or the agent was restarted"
        why = f"no rollback is known: {why}; see `pgregent why`"
        return _failed(why, status.rollback.failure_code)
    return _running(status.own.why)


def _upgrade(operation: Operation, status: Status, has_ended: bool) -> _Result:
    """Judge by any member's status. Only the primary's can show that it has not stored it."""
    upgrade = status.upgrade
    if upgrade is None or upgrade.id != operation.upgrade_id:
        is_overtaken = status.register is not None and status.register.seq >= operation.upgrade_id
        if has_ended or is_overtaken:
            return _failed("the primary could not begin it; see `pgregent why`")
        return _running(f"waiting until {operation.member} has stored it in the DCS")
    if upgrade.phase == CANCELLED:
        return _failed(f"cancelled: {upgrade.why}")
    if upgrade.pending or upgrade.phase == ANALYZING:
        return _running(upgrade.step or upgrade.phase)
    if upgrade.why:
        return _failed(f"incomplete: {upgrade.why}")
    return _succeeded(f"the cluster runs PostgreSQL {upgrade.major}")


_JUDGES: Mapping[str, Callable[[Operation, Status, bool], _Result]] = {
    kinds.SWITCHOVER: _switchover,
    kinds.RESTART: _restart,
    kinds.REINIT: _reinit,
    kinds.UPGRADE: _upgrade,
    kinds.ROLLBACK: _rollback,
    kinds.RESTORE: _restore,
    REMOVAL: _removal,
    ACCEPTED_LOSS: _accepted_loss,
}

"""Starts, follows, aborts and finishes a major upgrade, which the agents carry out."""

import time
from collections.abc import Callable, Iterator
from dataclasses import replace

from pgregent.common.client.statuses import Statuses
from pgregent.common.messages.progress import Operation, judge_operation
from pgregent.common.messages.status import RUNNING, MemberStatus, Status, UpgradeStatus
from pgregent.common.ports.time_limits import time_limit
from pgregent.core.errors import Bug, Refused, Unavailable
from pgregent.core.types.register import ANALYZING, CANCELLED, FINISHED, PREPARING, UPGRADED
from pgregent.operations.client.follow import (
    IdleClock,
    Tracker,
    polls,
    raise_if_failed,
    require_commits,
)
from pgregent.operations.client.members import require_register
from pgregent.operations.client.output import Steps, say
from pgregent.operations.client.target import Target, poll_agents_or_fail
from pgregent.operations.upgrade.messages import (
    AbortMajorUpgrade,
    FinishMajorUpgrade,
    StartMajorUpgrade,
)

_POLL_S = 0.2
_STORED_WITHIN_S = 10.0
_NO_ANSWER_S = 60.0
_RECOVERY_S = 60.0
"""Seconds to wait for a primary after a cancellation, and for the standbys after the upgrade."""


def run(
    target: Target,
    bin_dir: str,
    version: str,
    terminate: bool,
    keep: str,
    *,
    on_upgraded: Callable[[], None],
) -> None:
    """Start the upgrade, and follow it to its end. The member `keep` stays on the old version.
    `on_upgraded` is called unless the upgrade is cancelled, also if it is incomplete."""
    status = poll_agents_or_fail(target).judged
    upgrade_id = require_register(status).seq + 1
    major = int(version.partition(".")[0])
    request = StartMajorUpgrade(
        id=upgrade_id, bin_dir=bin_dir, major=major, terminate=terminate, keep=keep
    )
    upgrade = Operation.of_upgrade(str(status.primary), status.term, upgrade_id)
    status = _follow(target, replace(upgrade, id=target.ask(upgrade.member, request).id))
    try:
        _report_end(target, status)
    finally:
        if _upgrade_of(status).phase != CANCELLED:
            on_upgraded()


def show(target: Target) -> None:
    """Follow the running upgrade, or say how the last one ended."""
    status = poll_agents_or_fail(target).judged
    _report_end(target, _follow(target, _operation_of(status)))


def abort(target: Target) -> None:
    """Cancel the running upgrade, and wait until the old version accepts writes."""
    status, upgrade = _last_upgrade(target)
    if upgrade.pending:
        target.ask(str(status.primary), AbortMajorUpgrade(id=upgrade.id))
        status = _follow(target, _operation_of(status), until_decided=True)
        upgrade = _upgrade_of(status)
    if upgrade.is_rollback:
        raise Refused("nothing to abort: the last upgrade was rolled back")
    if upgrade.phase != CANCELLED:
        way = "`--rollback`" if upgrade.kept and upgrade.phase != FINISHED else "a backup"
        raise Refused(
            f"too late to abort: PostgreSQL {upgrade.major} uses the old cluster's files; only "
            f"{way} can bring the old version back",
            "upgrade_committed",
        )
    if not status.serving:
        raise Unavailable("upgrade", f"cancelled, but writes still wait: {status.why}")
    require_commits(target, "the upgrade is cancelled")
    say("The upgrade is cancelled, and the cluster runs the old version")


def finish(target: Target, confirm: Callable[[str], None]) -> None:
    """Have all members remove their old data directories, and wait for that."""
    status, upgrade = _last_upgrade(target)
    if upgrade.phase not in (UPGRADED, FINISHED):
        raise Refused(f"nothing to finish: the last upgrade is in the phase {upgrade.phase}")
    if upgrade.phase == UPGRADED:
        if kept := upgrade.kept:
            say(f"{kept} will be cloned, and `--rollback` will no longer be possible")
        confirm(f"{target.scope}: remove the old version's data directories?")
        target.ask(str(status.primary), FinishMajorUpgrade(id=upgrade.id))
    steps = Steps()
    for statuses in _polls(target):
        own = {n: one for n, s in statuses.by_node.items() if s and (one := s.upgrade)}
        stored = any(one.phase == FINISHED for one in own.values())
        if not stored and steps.seconds > time_limit(_STORED_WITHIN_S):
            raise Unavailable("upgrade", "the primary could not write to the DCS; try again")
        if failed := [f"{n}: {one.failure}" for n, one in own.items() if one.failure]:
            raise Unavailable("upgrade", "; ".join(failed))
        if not (waiting := sorted(n for n, one in own.items() if not one.old_removed)):
            for name in statuses.unreachable:
                say(f"{name} does not answer, and will remove its own when it is back")
            say("The old version's data directories are removed")
            if kept := upgrade.kept:
                when = " once the cluster is resumed" if status.paused else ""
                say(f"{kept} sets its old data aside as <data_dir>.aside-…, and is cloned{when}")
            return
        steps.show(f"waiting for {', '.join(waiting)}")


def _last_upgrade(target: Target) -> tuple[Status, UpgradeStatus]:
    status = poll_agents_or_fail(target).judged
    return status, _upgrade_of(status)


def _upgrade_of(status: Status) -> UpgradeStatus:
    if not (upgrade := status.upgrade):
        raise Refused(
            "this cluster has had no major upgrade; --to BIN_DIR starts one", "no_upgrade"
        )
    return upgrade


def _operation_of(status: Status) -> Operation:
    return Operation.of_upgrade(str(status.primary), status.term, _upgrade_of(status).id)


def _polls(target: Target) -> Iterator[Statuses]:
    """Yield the statuses whenever an agent answers. Raises Unavailable if none does for long."""
    answered_at = time.monotonic()
    for statuses in polls(target, every=_POLL_S):
        if statuses.best is not None:
            answered_at = time.monotonic()
            yield statuses
        elif time.monotonic() - answered_at > _NO_ANSWER_S:
            break
    raise Unavailable(
        "agents",
        "none answers; they continue or cancel the upgrade when they are back, and `pgregent "
        "upgrade` then shows which",
    )


def _follow(target: Target, operation: Operation, *, until_decided: bool = False) -> Status:
    """Print the steps until the upgrade has ended, or with `until_decided`, is committed. Return
    the last status. Unlike `follow`, also wait until the cluster has recovered from a failure."""
    steps = Steps()
    tracker = Tracker(operation)
    ended_at = float("inf")
    clock = IdleClock()
    for statuses in _polls(target):
        status = statuses.judged
        idle = clock.advance(statuses)
        upgrade = status.upgrade
        if not upgrade or upgrade.id != operation.upgrade_id:
            if progress := tracker.advance(statuses):
                raise_if_failed(operation, progress.operation)
            if operation.member in statuses.unreachable and steps.seconds > _NO_ANSWER_S:
                why = "stopped answering: start it, and `pgregent upgrade` shows if it has begun"
                raise Unavailable(f"agent {operation.member}", why)
            continue
        phase = upgrade.phase
        if judge_operation(operation, status, has_begun=True).outcome != RUNNING:
            ended_at = min(ended_at, idle)
        ended = ended_at < float("inf") and status.serving and not _missing_standbys(status)
        if ended or idle - ended_at > _RECOVERY_S or (until_decided and phase == ANALYZING):
            return status
        steps.show(_describe(statuses, status, phase))
    raise Bug("the polls have ended without an error")


def _missing_standbys(status: Status) -> list[MemberStatus]:
    """Return the standbys that were upgraded in place, and are not running."""
    upgrade = _upgrade_of(status)
    names = () if upgrade.phase == CANCELLED else upgrade.members
    members = (m for m in status.members if m.name in names)
    return [m for m in members if m.state not in ("running", "streaming")]


def _describe(statuses: Statuses, status: Status, phase: str) -> str:
    primary = status.primary or ""
    own = statuses.by_node.get(primary)
    step = own.upgrade.step if own and own.upgrade else ""
    if not status.serving:
        member = status.member(primary)
        return f"writes wait: {step or (member.why if member else '')}"
    if phase == PREPARING:
        return "creating the new cluster; writes continue"
    return f"accepting writes; {step}" if step else "accepting writes"


def _report_end(target: Target, status: Status) -> None:
    upgrade = _upgrade_of(status)
    major = upgrade.major
    phase = upgrade.phase
    if phase == CANCELLED:
        now = "the old version accepts writes" if status.serving else status.why
        raise Unavailable("upgrade", f"cancelled: {upgrade.why}; {now}")
    say(f"{target.scope} runs PostgreSQL {major}")
    if upgrade.is_rollback:
        say("The upgrade is rolled back, and the standbys are cloned. Take a base backup.")
    elif phase != FINISHED:
        _print_next_steps(status)
    if phase == FINISHED:
        return
    problems = [f"{m.name}: {m.why}" for m in _missing_standbys(status)]
    problems += filter(None, (upgrade.why, "" if status.serving else status.why))
    if problems:
        raise Unavailable("upgrade", f"incomplete: {'; '.join(problems)}")
    require_commits(target, f"PostgreSQL {major} runs")


def _print_next_steps(status: Status) -> None:
    upgrade = _upgrade_of(status)
    for member in status.members:
        if (name := member.name) == upgrade.kept:
            say(f"{name} keeps the old version: `pgregent upgrade --rollback` goes back.")
        elif name not in upgrade.members:
            say(f"{name} could not be upgraded in place, and is cloned: {member.why}")
    say("Take a base backup now. `pgregent upgrade --finish` removes the old directories.")

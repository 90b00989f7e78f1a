"""Decides when failed work is tried again, and reports it meanwhile.

Each kind of work has its own pause, so that a failure of one delays no other. The pause grows with
each failure, and ends when the work succeeds or gets another target, such as a new upstream. An
election, a reload and an operator's request reset all pauses to their shortest length.

Changes: retries.
"""

import re

from pgregent.core.backoff import Backoff, Retry, next_attempt_at, shortened
from pgregent.core.effects import (
    ApplySyncSet,
    Barrier,
    BeginRepair,
    CatchUp,
    Clone,
    CompleteWal,
    ConcurrentEffect,
    Follow,
    Initdb,
    PostgresEffect,
    PrepareClone,
    PrepareRewind,
    RepairWal,
    RevertUpgrade,
    Rewind,
    SetAside,
    Start,
    Stop,
    UpgradeEffect,
    UpgradeStep,
)
from pgregent.core.state import State
from pgregent.core.timing import COPYING, COPYING_URGENTLY, QUICK, REWINDING, STARTING, STEP_TIMEOUT
from pgregent.core.types.observation import Problem
from pgregent.core.types.problem_kinds import WORK_FAILING

Work = PostgresEffect | ConcurrentEffect | UpgradeEffect


START = "start"


def action_name(effect: Work) -> str:
    """The effect's name in messages."""
    return re.sub("(?<=.)(?=[A-Z])", " ", type(effect).__name__).lower()


def _kind(effect: Work) -> str:
    if isinstance(effect, Clone) and effect.backup_of:
        return "restore"
    if isinstance(effect, PrepareRewind):
        return "rewind"
    if isinstance(effect, BeginRepair):
        return "repair in place"
    return "clone" if isinstance(effect, PrepareClone) else action_name(effect)


def _target(effect: Work) -> object:
    match effect:
        case Follow():
            return effect.upstream
        case Clone() | PrepareClone() | Rewind() | PrepareRewind() | CatchUp() | CompleteWal():
            return effect.source
        case ApplySyncSet() | Barrier():
            return effect.sync_set
        case UpgradeStep():
            return effect.upgrade.id
        case _:
            return None


def _backoff(state: State, effect: Work) -> Backoff:
    match effect:
        case Stop():
            return Backoff(first=0.0, limit=0.0)  # A stop fences a primary.
        case Start() | UpgradeStep() | RevertUpgrade() | RepairWal() | SetAside():
            return STARTING
        case Initdb():
            return COPYING_URGENTLY
        case Clone() if effect.backup_of:
            return COPYING_URGENTLY
        case Rewind() | PrepareRewind() | BeginRepair():
            return REWINDING
        case Clone() | PrepareClone():
            register = state.register
            commits_wait = register is not None and register.sync_sets and register.sync_set.strict
            return COPYING_URGENTLY if commits_wait else COPYING
        case _:
            return QUICK


def may_attempt(state: State, effect: Work) -> bool:
    """Whether `effect` may run now, or must wait after an earlier failure. Call this only if
    nothing else blocks the work, because the call also records that the work is waiting."""
    if not state.retries.failed or (retry := state.retries.failed.get(_kind(effect))) is None:
        return True
    if retry.target != _target(effect):
        del state.retries.failed[_kind(effect)]
        return True
    retry.wanted_at = state.now
    return state.now >= retry.due


def note_failure(state: State, effect: Work, error: str) -> None:
    """Record that `effect` has failed, and schedule its next attempt."""
    retry = state.retries.failed.setdefault(
        _kind(effect), Retry(target=_target(effect), since=state.now)
    )
    backoff = _backoff(state, effect)
    retry.failures = retry.failures + 1
    retry.lasted = state.now - retry.since
    retry.error = shortened(error)
    retry.wanted_at = state.now
    retry.earliest = state.now + backoff.first
    _schedule(state, retry, state.now + backoff.pause(retry.failures))


def note_success(state: State, effect: Work) -> None:
    """Forget the earlier failures of this kind of work, so that it is no longer delayed."""
    if state.retries.failed:
        state.retries.failed.pop(_kind(effect), None)


def reset_pauses(state: State) -> None:
    """Reset the retry delays of all failed work to their minimum, because the cause may be gone."""
    for retry in state.retries.failed.values():
        retry.failures = 0
        _schedule(state, retry, retry.earliest)


def _schedule(state: State, retry: Retry, due: float) -> None:
    retry.due_epoch = state.epoch + due - state.now
    retry.due = due


def review_retries(state: State) -> None:
    """Reset the retry delays of failed work if there is a new election or primary, and forget the
    failures of work that has long been unneeded."""
    register = state.register
    election = (register.term, register.round, register.primary) if register else None
    if election != state.retries.election:
        if _was_replaced(state):
            state.retries.failed.pop(START, None)
        state.retries.election = election
        reset_pauses(state)
    if not state.retries.failed:
        return
    running = _running(state)
    for kind, retry in list(state.retries.failed.items()):
        if kind in running:
            retry.wanted_at = state.now
        elif state.now - retry.wanted_at > 2 * COPYING.limit:
            del state.retries.failed[kind]


def _was_replaced(state: State) -> bool:
    """Whether another member has just become the primary in place of this one. A failure as the
    primary is no reason to delay the first start as a standby."""
    before = state.retries.election
    return before is not None and before[2] == state.me and not state.is_primary


def _running(state: State) -> set[str]:
    effects = (
        state.running_effect,
        state.rejoining.clone_in_progress,
        state.server.barrier,
        state.operations.upgrade_work.effect,
    )
    return {_kind(effect) for effect in effects if effect is not None}


def explain_retries(state: State) -> str:
    """Text for `pgregent why`: the last error and the next attempt of each failed action that is
    still needed. The text has no countdown, so it stays the same while an attempt is awaited."""
    start_failed = bool(state.process.start_error) and not state.running
    text = f"; the last start failed: {state.process.start_error}" if start_failed else ""
    for kind, retry in sorted(state.retries.failed.items(), key=lambda item: item[0] != START):
        if retry.wanted_at < state.now:
            continue
        if not (kind == START and start_failed):
            text += f"; the last attempt failed: {kind}: {retry.error}"
        text += _next_attempt(state, retry)
    return text


def failing_work(state: State) -> tuple[Problem, ...]:
    """A problem to report for each kind of work that keeps failing and is still needed."""
    return tuple(
        Problem(
            kind=WORK_FAILING,
            text=f"{kind} keeps failing: {retry.error}" + _next_attempt(state, retry),
        )
        for kind, retry in state.retries.failed.items()
        if retry.lasted >= STEP_TIMEOUT and state.now - retry.wanted_at < 3 * STEP_TIMEOUT
    )


def awaits_clone(state: State) -> bool:
    """Whether a clone has failed, and is still needed."""
    retry = state.retries.failed.get("clone")
    return retry is not None and state.now - retry.wanted_at < 3 * STEP_TIMEOUT


def lasting_clone_failure(state: State) -> str:
    """Return the last error of a clone that keeps failing and is still needed; else empty."""
    retry = state.retries.failed.get("clone")
    return retry.error if retry and awaits_clone(state) and retry.lasted >= STEP_TIMEOUT else ""


def _next_attempt(state: State, retry: Retry) -> str:
    return next_attempt_at(retry.due_epoch) if state.now < retry.due else ""

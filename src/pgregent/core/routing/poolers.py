"""Pauses the connection poolers before a planned shutdown of the primary.

Each pooler's watcher reports to all agents. The primary requests a pause in its heartbeats, and
stops once every pooler has answered that no transaction runs. A watcher resumes its pooler when
nobody requests a pause and a primary serves, or else at its own deadline. Nothing is stored, and no
commit's safety depends on any of this.

Changes: operations, poolers.
"""

from pgregent.core.reasons import Reason
from pgregent.core.state import State
from pgregent.core.state.operations import Leaving, Pause, Shutdown
from pgregent.core.timing import (
    CLIENT_WAIT,
    HEARD_WITHIN,
    LONG_WAIT,
    REPORT_MISSED,
    RETRY_AFTER,
    STEP_TIMEOUT,
)
from pgregent.core.types.record import PauseRequest, PoolerReport

MAX_ATTEMPTS = 3


def handle_pooler_report(state: State, report: PoolerReport) -> None:
    """Store a connection pooler's latest status, and note if another process now reports under its
    name."""
    if report.name not in state.poolers.reports and state.is_primary:
        state.announce("pooler", f"pooler {report.name} will be paused for planned changes")
    if (last := _recent_report(state, report.name)) and last.process != report.process:
        state.poolers.replaced_at[report.name] = state.now
    state.poolers.reports[report.name] = report, state.now


def forget_silent_poolers(state: State) -> None:
    """Forget the poolers whose watchers are gone, so that they do not block maintenance."""
    for name, (_, at) in list(state.poolers.reports.items()):
        if state.now - at > LONG_WAIT:
            del state.poolers.reports[name]
            if state.is_primary:
                why = f"its watcher has not reported for {LONG_WAIT:.0f} s"
                state.announce("pooler", f"pooler {name} will no longer be paused: {why}")


def pause_request(state: State) -> PauseRequest | None:
    """The request to pause the connection poolers that this member's heartbeat carries around a
    planned shutdown; None if no pause is wanted."""
    for operation in state.operations.shutdowns:
        if is_pausing(state, operation):
            return PauseRequest(operation.pause.number, operation.pause_limit)
    return None


def is_pausing(state: State, operation: Shutdown) -> bool:
    """Whether the poolers are asked to hold up their clients for this operation."""
    pause = operation.pause
    # An attempt ends even if its operation no longer looks at it.
    lasts = state.now - pause.began_at < CLIENT_WAIT + HEARD_WITHIN
    return pause.number > 0 and (pause.complete or lasts)


def pause_refusal(state: State, operation: Shutdown) -> str:
    """Why a planned shutdown is refused because the poolers could not be paused. Empty while
    attempts continue, after success, and for an operation that goes ahead regardless."""
    return "" if _cannot_be_refused(operation) else operation.pause.refusal


def ensure_paused(state: State, operation: Shutdown) -> bool:
    """Do the next step of pausing all poolers. True from the moment that PostgreSQL may be stopped:
    all are drained, or the operation goes ahead regardless and has announced that."""
    pause = operation.pause
    pause.since = min(pause.since, state.now)
    if pause.complete or pause_refusal(state, operation):
        return pause.complete
    if pause.number:
        _check_attempt(state, operation, pause)
    elif not _known_poolers(state):
        pause.complete = True
    elif state.now >= pause.retry_at:
        _begin_attempt(state, operation, pause)
    return pause.complete


def _cannot_be_refused(operation: Shutdown) -> bool:
    return operation.ends_sessions or isinstance(operation, Leaving)


def _known_poolers(state: State) -> list[str]:
    """The names of the poolers known to this member or to a peer that it hears. The peers' lists
    are included because this agent may have just started."""
    records = state.recent_records()
    return sorted({*state.poolers.reports, *(name for r in records for name in r.poolers or ())})


def _recent_report(state: State, name: str) -> PoolerReport | None:
    report, at = state.poolers.reports.get(name, (None, float("-inf")))
    return report if state.now - at <= REPORT_MISSED else None


def _begin_attempt(state: State, operation: Shutdown, pause: Pause) -> None:
    """Ask the poolers to pause. If a pooler's watcher is not reporting, first wait without pausing
    any pooler; then refuse the operation or, if it must go ahead, skip that pooler."""
    known = [name for name in _known_poolers(state) if name not in pause.skipped]
    if silent := [name for name in known if _recent_report(state, name) is None]:
        if state.now - pause.since < STEP_TIMEOUT:
            return
        why = f"the watcher of pooler {', '.join(silent)} does not report to {state.me.name}"
        if not _cannot_be_refused(operation):
            pause.refusal = Reason(
                "pooler_silent",
                f"{why}: start it, or use --terminate; a pooler is forgotten {LONG_WAIT:.0f} s "
                "after its last report",
            )
            return
        pause.skipped += tuple(silent)
        state.announce("pooler", f"going ahead although transactions may fail: {why}")
    # Heartbeat numbers never repeat, so no answer to an earlier request counts for this one.
    pause.number = state.heartbeats.beat + 1
    pause.began_at = state.now
    pause.attempts = pause.attempts + 1


def _check_attempt(state: State, operation: Shutdown, pause: Pause) -> None:
    """Check whether all poolers have paused for a planned shutdown. If that takes too long, resume
    them and retry later; after the last attempt, refuse the operation, or go ahead if it is
    forced."""
    names = [name for name in _known_poolers(state) if name not in pause.skipped]
    why = "; ".join(filter(None, (_obstacle(state, pause, name) for name in names)))
    if not is_pausing(state, operation):
        pause.number = 0
    elif not why:
        pause.complete = True
        if names:
            state.announce("pooler", f"paused pooler {', '.join(names)}")
    elif state.now - pause.began_at >= CLIENT_WAIT:
        last = pause.attempts >= MAX_ATTEMPTS or operation.ends_sessions
        if last and _cannot_be_refused(operation):
            pause.complete = True
            state.announce("pooler", f"going ahead, which ends the remaining sessions: {why}")
            return
        pause.retry_at = state.now + RETRY_AFTER
        pause.number = 0
        if last:
            remedy = "try again later, or use --terminate to end such sessions"
            pause.refusal = Reason("pooler_busy", f"{why}: {remedy}")
        else:
            state.announce("pooler", f"resuming the poolers before another attempt: {why}")


def _obstacle(state: State, pause: Pause, name: str) -> str:
    """Why the pooler `name` is not known to be paused with no transaction running; empty if it
    is."""
    report = _recent_report(state, name)
    if state.now - state.poolers.replaced_at.get(name, float("-inf")) < REPORT_MISSED:
        return f"pooler {name} could not be paused: two watchers have that name; use --name"
    if report is not None and report.drained == pause.number:
        return ""
    obstacle = report.obstacle if report is not None else ""
    return f"pooler {name} could not be paused: {obstacle or 'its watcher has not answered'}"

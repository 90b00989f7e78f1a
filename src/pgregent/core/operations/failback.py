"""Returns the primary to the preferred member or site, by a switchover.

Changes: role.
"""

from pgregent.core.events import Switchover
from pgregent.core.heartbeats.heartbeat import is_copying, serving
from pgregent.core.operations.handover import could_commit
from pgregent.core.operations.switchover import begin_switchover, switchover_refusal
from pgregent.core.operations.switchover_losses import ensure_losses_checked, losses_refusal
from pgregent.core.operations.switchover_readiness import replay_lsns
from pgregent.core.reasons import Reason, code_of
from pgregent.core.state import State
from pgregent.core.state.roles import Failback, Primary
from pgregent.core.synchronous.sites import site_of
from pgregent.core.timing import FAILBACK_EVERY, FAILING_BACK, GONE_AFTER, SETTLE_TIME, STEP_TIMEOUT
from pgregent.core.types.problem_kinds import (
    ARCHIVE_GAP,
    SLOT_LOST,
    SLOT_UNPROTECTED,
    STALE_TABLESPACE,
    SUBSCRIPTION_DISABLED,
    SUBSCRIPTION_GAP,
)
from pgregent.core.types.register import ANALYZING, NOBODY, Register
from pgregent.core.types.settings import site_key

_NO_OBSTACLES = (
    ARCHIVE_GAP,
    SUBSCRIPTION_DISABLED,
    SLOT_LOST,
    SLOT_UNPROTECTED,
    STALE_TABLESPACE,
    SUBSCRIPTION_GAP,
)
"""Kinds of problems that concern the whole cluster, or only unused files. A preferred member that
reports one still counts as healthy enough to get the primary role back (failback)."""


def plan_failback(state: State, role: Primary, register: Register) -> None:
    """Begin a switchover to the preferred member or site (a failback) if all conditions are met.
    Otherwise record the reason, for the operator to see."""
    settings = state.settings
    failback = role.failback
    to = settings.failback_member or (settings.failback_site and f"site {settings.failback_site}")
    if not to or _is_wanted(state, state.me.name):
        failback.healthy_since = {}
        failback.why = ""
        return
    healthy = [
        name for name in role.streams if _is_wanted(state, name) and _is_fit(state, role, name)
    ]
    failback.healthy_since = {n: failback.healthy_since.get(n, state.now) for n in healthy}
    able = [name for name in healthy if could_commit(state, role.streams[name].member)]
    name = min(able or healthy, key=lambda one: (failback.healthy_since[one], one), default="")
    asked = Switchover(term=register.term, candidate=name, is_failback=True)
    if why := _why_failback_is_barred(state, register) or _why_not_yet(state, role, asked):
        failback.why = Reason(code_of(why), f"no failback to {to} now: {why}")
        return
    failback.attempts += 1
    failback.next_at = state.now + FAILING_BACK.pause(failback.attempts)
    failback.why = f"failing back to {name}"
    begin_switchover(state, asked)


def _is_wanted(state: State, name: str) -> bool:
    site = site_key(state.settings.failback_site)
    return name == state.settings.failback_member or site == site_of(state, name) != ""


def _is_fit(state: State, role: Primary, name: str) -> bool:
    """Whether the standby `name` is healthy and streams from this primary, as an automatic
    switchover back to it (failback) requires. False while the cluster is paused, since the operator
    may be working on it."""
    record = state.recent_record(name)
    if record is None or state.settings.paused:
        return False
    has_problem = any(problem.kind not in _NO_OBSTACLES for problem in record.problems)
    is_sound = not (has_problem or record.stalled or name in state.replay_lag.exceeded_at)
    return (
        role.is_upstream_of(record.incarnation) and record.eligible and record.dcs_ok and is_sound
    )


def _why_failback_is_barred(state: State, register: Register) -> str:
    """Why the primary role must not return to the preferred member (failback) now, however healthy
    that member is; empty if it may. The reasons are a paused cluster, a primary that an operator
    chose, an unfinished upgrade, and a recent failback (as timed by another host's clock)."""
    if state.settings.paused:
        return "the cluster is paused"
    for term in reversed(register.terms):
        if term.primary != NOBODY and term.primary.name != state.me.name:
            break
        if term.by_choice:
            return "an operator has chosen this primary"
    ages = (abs(state.epoch - term.at) for term in register.terms if term.by_failback)
    if any(age < FAILBACK_EVERY for age in ages):
        return "the last one was less than an hour ago"
    upgrade = register.committed_upgrade
    if register.kept_member or (upgrade is not None and upgrade.phase == ANALYZING):
        return "a major upgrade is not finished"
    return ""


def _why_not_yet(state: State, role: Primary, asked: Switchover) -> str:
    after = state.settings.failback_after
    failback = role.failback
    if not asked.candidate:
        return "no such standby is healthy, and streams from the primary"
    if state.now - failback.healthy_since[asked.candidate] < after:
        return f"{asked.candidate} has not been healthy for {after:g} s yet"
    if state.now < failback.next_at:
        return f"the last attempt failed: {state.operations.last.switchover_failure}"
    if is_copying(state) or any(record.is_copying for record in state.recent_records()):
        return "a base backup or a rewind is running, or a replication client is catching up"
    why = switchover_refusal(state, asked) if serving(state) else "the primary accepts no writes"
    if why := why or _why_losses(state, asked):
        return why
    keeps_up = _keeps_up(state, failback, asked.candidate)
    return "" if keeps_up else f"{asked.candidate} is more than a second behind in replay"


def _why_losses(state: State, asked: Switchover) -> str:
    """Why the automatic switchover back to the preferred member has to wait: it would abort
    a backup or empty unlogged tables, or the check for those is still running; empty otherwise.
    Repeats the check when it is outdated, and sooner if it found a backup, which is cheap to
    detect."""
    losses = state.operations.losses
    found = losses.found
    is_cheap = found is not None and found.effect == losses.search and bool(found.backup)
    since = state.now - (STEP_TIMEOUT if is_cheap else GONE_AFTER)
    has_ended = ensure_losses_checked(state, asked, since)
    return losses_refusal(found) or (
        "" if has_ended else "checking for backups and unlogged tables"
    )


def _keeps_up(state: State, failback: Failback, name: str) -> bool:
    """Whether the standby `name` has replayed the WAL that this primary had a moment ago. In a
    failback to a lagging standby, clients would have to wait until its replay has caught up."""
    if state.now - failback.sampled_at > SETTLE_TIME:
        end = state.postgres.position
        failback.wal_end = end.lsn if end is not None else 0
        failback.sampled_at = state.now
    return 0 < failback.wal_end <= replay_lsns(state)[name]

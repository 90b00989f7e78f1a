"""Requests a switchover, and follows it or an election until there is a new primary."""

from pgregent.common.client.statuses import Statuses
from pgregent.common.messages.operations import StartSwitchover
from pgregent.common.messages.status import Status
from pgregent.core.errors import Refused, Unavailable
from pgregent.core.reasons import UNLOGGED_TABLES
from pgregent.core.types.settings import site_key
from pgregent.operations.client.follow import IdleClock, leads_or_may_lead, polls, require_commits
from pgregent.operations.client.members import (
    require_status,
)
from pgregent.operations.client.outcomes import require_no_failed_switchover
from pgregent.operations.client.output import Steps, say
from pgregent.operations.client.succession import Succession, longest_lease
from pgregent.operations.client.target import Target
from pgregent.operations.client.unlogged import endangered_tables
from pgregent.operations.client.warmup import wait_for_warm_cache

_TIMEOUT_S = 60.0
"""Seconds to wait for a new primary, in addition to the old primary's lease."""
_POLL_S = 0.25
"""Each poll holds up every agent for about 5 ms, while clients wait for the new primary."""


def is_asynchronous_election(statuses: Statuses) -> bool:
    register = statuses.register
    return register is not None and register.electing and register.longest_lease > 0


def wait_for_election(target: Target, before: Statuses, steps: Steps) -> Statuses:
    """Return the statuses once the election has led to a primary that serves. Raises Unavailable
    if it takes too long, or cannot end without an accepted loss."""
    timeout = _TIMEOUT_S + longest_lease(before.judged)
    statuses = before
    for statuses in polls(target, timeout, _POLL_S):
        if (status := statuses.best) is not None and status.register:
            cluster = Succession.of(statuses, status)
            if cluster.is_served:
                require_commits(target, f"{status.primary} was elected")
                steps.show(f"{status.primary} accepts writes")
                return statuses
            said = [cluster.answers[name].own.why for name in cluster.candidates]
            steps.show(said[0] if said else status.own.why)
            if cluster.needs_accepted_loss:
                break
    succession = statuses.best.succession if statuses.best else "no agent answers"
    why = f"waiting for a primary to be elected: {steps.last}; {succession}"
    raise Unavailable(f"cluster {target.scope}", why)


def switch_over(
    target: Target,
    status: Status,
    candidate: str,
    done: str,
    *,
    terminate: bool = False,
    site: str = "",
    skip_warmup: bool = False,
    empties_unlogged: bool = False,
) -> None:
    """Request a switchover to `candidate` ("": the best standby, in `site` if given), and wait for
    it. `done` is the verb for the final message, such as "switched over". Raises Refused,
    Unavailable."""
    primary = str(status.leader)
    term = status.term
    steps = Steps()
    request = StartSwitchover(
        term=term,
        candidate=candidate,
        terminate=terminate,
        site=site,
        empty_unlogged_tables=empties_unlogged,
    )
    if not skip_warmup:
        wait_for_warm_cache(target, primary, request, steps)
    answer = target.ask(primary, request)
    steps.show(f"switchover requested from {primary}")
    ended = answer.switchovers_ended
    timeout = _TIMEOUT_S + longest_lease(status)
    new = _wait_for_new_primary(target, primary, term, ended, steps, timeout=timeout)
    require_commits(target, f"{new} has taken over from {primary}")
    if status.primary:
        steps.show(f"{new} accepts writes")
    if candidate not in ("", new):
        raise Unavailable("candidate", f"{new} became the primary instead of {candidate}")
    successor = status.member(new)
    if site and site_key((successor and successor.site) or "") != site_key(site):
        raise Unavailable("candidate", f"{new} became the primary, but is not in site {site}")
    say(f"Successfully {done} to {new!r} after {steps.seconds:.1f} s")


def switch_over_if_harmless(target: Target, statuses: Statuses, *, terminate: bool = False) -> bool:
    """Switch over to the best standby for an update. Return False instead if that would empty
    unlogged tables, so that the primary has to restart in place. Raises Refused, Unavailable."""
    if endangered_tables(target, statuses):
        return False
    leader = statuses.leader or ""
    status = require_status(leader, statuses.by_node.get(leader))
    try:
        switch_over(target, status, "", "switched over", terminate=terminate)
    except (Refused, Unavailable) as error:
        if error.code != UNLOGGED_TABLES:
            raise
        return False
    return True


def _wait_for_new_primary(
    target: Target, primary: str, term: int, ended: int, steps: Steps, *, timeout: float
) -> str:
    """Wait until a new primary is open, or a standby cluster has a new leader, and return
    its name. `ended` is the number of switchovers that had ended before this one."""
    clock = IdleClock(leads_or_may_lead)
    for statuses in polls(target, every=_POLL_S):
        idle = clock.advance(statuses)
        status = statuses.best
        of_primary = statuses.by_node.get(primary)
        leader = statuses.primary or primary
        own = statuses.by_node.get(leader)
        if status is None:
            steps.show("write downtime: no agent answers")
        elif status.term <= term + 1 and own and own.state_code == "script":
            steps.show(f"{leader}: {own.own.why}")
            timeout = max(timeout, idle + _TIMEOUT_S)  # The agent limits its scripts.
        elif status.standby_leader not in (None, primary):
            return str(status.standby_leader)
        elif status.term > term:
            new = str(status.primary)
            steps.show(f"new primary: {new} for term {status.term}")
            if status.serving:
                return new
        elif is_asynchronous_election(statuses):
            steps.show(f"write downtime: {status.own.why}")
        elif not status.serving and not status.standby_leader:
            steps.show(f"write downtime: {_primary_message(status, primary)}")
        else:
            require_no_failed_switchover(of_primary, ended, f" after {steps.seconds:.1f} s")
            if of_primary and of_primary.switchover:
                steps.show(f"in progress: {_primary_message(status, primary)}")
        if idle >= timeout:
            break
    raise Unavailable("switchover", f"not finished after {steps.seconds:.0f} s: {steps.last}")


def _primary_message(status: Status, primary: str) -> str:
    member = status.member(primary)
    return (member and member.why) or status.why

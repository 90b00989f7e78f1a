"""Requests a switchover, and follows it or an election until there is a new primary."""

from dataclasses import replace

from pgregent.common.client.statuses import Statuses
from pgregent.common.messages.operations import StartSwitchover
from pgregent.common.messages.progress import Operation
from pgregent.common.messages.status import Status
from pgregent.core.errors import Refused, Unavailable
from pgregent.core.reasons import UNLOGGED_TABLES
from pgregent.operations.client.follow import (
    Timeouts,
    follow,
    polls,
    require_commits,
)
from pgregent.operations.client.members import (
    require_status,
)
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
    steps = Steps()
    request = StartSwitchover(
        term=status.term,
        candidate=candidate,
        terminate=terminate,
        site=site,
        empty_unlogged_tables=empties_unlogged,
    )
    if not skip_warmup:
        wait_for_warm_cache(target, primary, request, steps)
    operation = replace(
        Operation.of_switchover(primary, request), id=target.ask(primary, request).id
    )
    steps.show(f"switchover requested from {primary}")
    timeouts = Timeouts(idle=_TIMEOUT_S + longest_lease(status), every=_POLL_S)
    end = follow(target, operation, steps, timeouts)
    steps.show(end.operation.step)
    new = end.status.leader
    require_commits(target, f"{new} has taken over from {primary}")
    if status.primary:
        steps.show(f"{new} accepts writes")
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

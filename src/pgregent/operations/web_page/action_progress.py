"""Reads from the agents' statuses what an operation of the web page waits for."""

from pgregent.common.client.statuses import Statuses
from pgregent.core.errors import Unavailable
from pgregent.operations.client.members import is_outage, verdict_lines
from pgregent.operations.client.outcomes import (
    has_restarted,
    rebuild_outcome,
    require_no_failed_switchover,
)
from pgregent.operations.rolling.readiness import Duty, why_not_back
from pgregent.operations.web_page.action_requests import Begun


def next_step(begun: Begun, statuses: Statuses) -> str:
    """Return what is left to do; empty after a success. Raises Unavailable after a failure."""
    name = begun.member
    if (status := statuses.by_node.get(name)) is None:
        return f"the agent of {name} does not answer"
    if begun.operation == "switchover":
        return _switchover_step(begun, statuses)
    state = f"{name}: {status.own.why}"
    if begun.operation == "reinitialize":
        is_rebuilt = rebuild_outcome(status, begun.incarnation, wait=True, in_place=False)
        return "" if is_rebuilt else state
    if not has_restarted(status, begun.postmaster):
        return state
    duty = Duty(has_streamed=begun.has_streamed)
    outage = _outage(statuses) if name == statuses.primary else ""
    return why_not_back(name, status, duty, is_relied_on=False) or outage


def _switchover_step(begun: Begun, statuses: Statuses) -> str:
    status = statuses.judged
    leader = statuses.leader
    if leader == begun.leader and status.term == begun.term:
        if status.serving or status.standby_leader:
            of_leader = statuses.by_node.get(begun.leader)
            require_no_failed_switchover(of_leader, begun.switchovers_ended, "")
        member = status.member(begun.leader)
        return f"{leader}: {(member and member.why) or status.why}"
    if outage := _outage(statuses):
        return outage
    if leader != begun.member:
        raise Unavailable("candidate", f"{leader} became the primary instead of {begun.member}")
    return ""


def _outage(statuses: Statuses) -> str:
    if not is_outage(statuses):
        return ""
    return "; ".join(verdict_lines(statuses)) or "there is no primary"

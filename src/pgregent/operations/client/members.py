"""Reads the members' roles and states from the agents' statuses."""

from collections.abc import Sequence

from pgregent.common.client.statuses import Statuses
from pgregent.common.messages.status import Status
from pgregent.core.errors import Refused, Unavailable
from pgregent.core.types.register import Register
from pgregent.operations.client.target import Target


def select_members(
    target: Target, statuses: Statuses, names: Sequence[str], role: str = "any"
) -> list[str]:
    """Return the members named by the arguments [CLUSTER] [MEMBER]..., or all if none is named,
    filtered by `role`. Raises Refused."""
    known = sorted(target.agents)
    if names[:1] == (target.scope,) and target.scope not in known:
        names = names[1:]
    for name in names:
        if name not in known:
            raise Refused(
                f"no member {name!r}; {target.scope} has {', '.join(known)}", "unknown_member"
            )
    chosen = [
        n for n in names or known if has_role(n, statuses.primary, role, statuses.standby_leader)
    ]
    if not chosen:
        raise Refused(f"--role {role}: none of {', '.join(names or known)} has this role")
    return chosen


def with_roles(members: Sequence[str], statuses: Statuses) -> str:
    """List the members for a prompt, and mark the leader."""
    marks = {statuses.primary: " (the primary)", statuses.standby_leader: " (the standby leader)"}
    return ", ".join(name + marks.get(name, "") for name in members)


def require_member(option: str, name: str, statuses: Statuses) -> None:
    """Raise Refused unless the value of an option names a member."""
    if name not in statuses.by_node:
        known = ", ".join(sorted(statuses.by_node))
        raise Refused(f"{option} {name}: expected one of {known}", "unknown_member")


def require_status(name: str, status: Status | None) -> Status:
    """Return the member's status. Raises Unavailable if its agent did not answer."""
    if status is None:
        raise Unavailable(f"agent {name}", "no answer; check that this agent is running")
    return status


def require_register(status: Status) -> Register:
    """Return the register in a status. Raises Unavailable if the agent has none."""
    register = status.register
    if register is None:
        raise Unavailable(f"agent {status.name}", "has not joined a cluster; see `pgregent why`")
    return register


def has_role(name: str, primary: str | None, role: str, standby_leader: str | None = None) -> bool:
    """True if the member has the role. A standby cluster has a `standby_leader` and no primary."""
    match role:
        case "any":
            return True
        case "primary":
            return name == primary
        case "leader":
            return name in (primary, standby_leader)
        case "standby-leader":
            return name == standby_leader
        case _:
            return name not in (primary, standby_leader)


def is_outage(statuses: Statuses) -> bool:
    """True unless the cluster is known to commit, or is a standby cluster with a leader."""
    return statuses.condition not in ("writable", "standby_cluster")


def verdict_lines(statuses: Statuses) -> list[str]:
    """Return the cluster's condition, and who would take over or, in an outage, what to do."""
    if (status := statuses.best) is None:
        return []
    rest = [status.succession]
    if is_outage(statuses):
        texts = {"reason": status.verdict.reason, "remedy": status.verdict.remedy}
        rest = [f"{title}: {text}" for title, text in texts.items() if text]
    return [line for line in (status.why, *rest) if line]


def age_note(statuses: Statuses, name: str) -> str:
    """Return what to append to the line about a member whose record is old; else nothing."""
    member = statuses.member(name)
    if not member or member.state != "not answering" or (ago := member.heard_ms_ago) is None:
        return ""
    return f" (last heartbeat {ago // 1000} s ago)"

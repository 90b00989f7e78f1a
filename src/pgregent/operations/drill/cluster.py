"""Injects faults: into a cluster of `pgregent up` directly, since its processes are local and its
DCS is a file, and into a staging cluster through each member's own agent."""

from contextlib import AbstractContextManager, nullcontext

from pgregent.common.adapters.faults import frozen, kill_at_once, victims
from pgregent.common.messages.operations import FREEZE_S, EndDamping, InjectFault, StartSwitchover
from pgregent.common.messages.status import ProcessIds
from pgregent.core.errors import Refused, Unavailable
from pgregent.operations.client import cluster_processes as processes
from pgregent.operations.client.members import require_status
from pgregent.operations.client.target import Target, poll_agents
from pgregent.operations.drill.dcs_lock import locked


def check(target: Target) -> None:
    """Raise Unavailable unless `up` runs to restart what a drill kills. In a staging cluster, raise
    it if a member does not answer, and Refused unless all allow drills."""
    if (directory := target.directory) is not None:
        if processes.up_pid(directory) is None:
            raise Unavailable(
                "up",
                f"not running for {directory.path}, so nothing would restart what a drill kills: "
                f"run `pgregent up {directory.path}` in another terminal",
            )
        return
    answers = poll_agents(target)
    if answers.unreachable:
        raise Unavailable("agents", f"no answer from {', '.join(answers.unreachable)}")
    if disabled := [name for name, s in answers.by_node.items() if not (s and s.drill)]:
        raise Refused(
            f"drills are not enabled on {', '.join(disabled)}; a drill kills and freezes servers, "
            "so only on a staging cluster, set `pgregent.drill: true` in all members' files and "
            "run `pgregent reload`",
            "drills_disabled",
        )


def reset_damping(target: Target) -> None:
    """Tell the agents that the failovers so far are no sign of a flapping link."""
    for name, status in poll_agents(target).by_node.items():
        if status:
            target.ask(name, EndDamping(term=status.term))


def failover_timeout(target: Target) -> float:
    """Return the most seconds for which any agent expects a silent primary to be tolerated."""
    statuses = poll_agents(target).by_node.values()
    return max((status.tolerance_seconds for status in statuses if status), default=0.0)


def inject(
    target: Target, what: str, member: str, seconds: float
) -> AbstractContextManager[object]:
    """Inject a fault into a member, or its site. Leaving the context ends the fault; in a staging
    cluster, a freeze or a partition ends by itself after `seconds`."""
    statuses = poll_agents(target)
    hit = [member]
    if what == "site":
        sites = (site.members for site in statuses.judged.sites.values())
        what = "freeze"
        hit = next((names for names in sites if member in names), hit)
    if what == "switchover":
        term = require_status(member, statuses.best).term
        target.ask(member, StartSwitchover(term=term, candidate=""))
    elif target.directory is None:
        for name in sorted(hit, key=lambda name: name == member):
            started_at = require_status(name, statuses.by_node[name]).started_at
            request = InjectFault(fault=what, started_at=started_at, seconds=seconds or FREEZE_S)
            target.ask(name, request)
    elif what == "dcs":
        return locked(target.directory.dcs_file)
    else:
        members = (processes.member_processes(target.directory, name) for name in hit)
        nodes = [ProcessIds(agent=m.agent, guard=m.guard, postmaster=m.postmaster) for m in members]
        if what == "freeze":
            return frozen([pid for pids in nodes for pid in victims("node", pids)])
        kill_at_once(victims(what, nodes[0]))
    return nullcontext()

"""Restarts the members' PostgreSQL through their agents, in an order that each can start in."""

from collections.abc import Iterator, Mapping, Sequence

from pgregent.api.client import Status, Statuses
from pgregent.client.agent_requests import ask_agent
from pgregent.client.follow import Operation, leads_or_may_lead, remaining_problem, require_commits
from pgregent.client.members import find_member, require_status, state_message
from pgregent.client.output import say, warn
from pgregent.client.target import Target, poll_agents
from pgregent.core.errors import Refused, Unavailable
from pgregent.messages.configuration import (
    ShowConfig,
)
from pgregent.messages.operations import (
    RestartServer,
)
from pgregent.utilities.wal_names import parse_lsn

_APPLY_TIMEOUT_S = 30.0
"""Seconds to wait for an agent that is still applying a changed configuration."""
_ACCEPT_TIMEOUT_S = 20.0
"""Seconds to wait for an agent to accept a restart, which it may do after a trial start."""
_STREAMS_S = 60.0
_LOWER_ON_PRIMARY_FIRST = frozenset(
    {"max_connections", "max_locks_per_transaction", "max_prepared_transactions"}
    | {"max_wal_senders", "max_worker_processes"}
)
"""Parameters that can be lowered on a standby only after they are lowered on the primary."""
Pending = Mapping[str, Sequence[str]]
"""The parameters with a pending restart, each with its current and its new value."""


def restart_members(
    target: Target,
    statuses: Statuses,
    members: Sequence[str],
    pending: Mapping[str, Pending],
    limit: float,
    *,
    terminate: bool,
    trial: bool,
) -> None:
    """Restart `members` in turn; the primary must be the last. A standby that lowers a limit has a
    turn after the primary. Raises Refused if no member was stopped, and Unavailable."""
    standbys = members[:-1] if members[-1] == statuses.primary else ()
    after_primary = [name for name in standbys if _lowered(pending[name])]
    restarted: list[str] = []
    try:
        for name in members:
            if name not in after_primary or _lowered(pending[name]) != set(pending[name]):
                status = statuses.by_node.get(name)
                restart_member(target, name, status, limit, terminate=terminate, trial=trial)
                restarted.append(name)
        # One that reads the archive may have to wait long.
        for name in sorted(after_primary, key=lambda name: not _streams(statuses, name)):
            standby = Operation(target, name, limit=limit)
            status = next(_after_replay(standby, members[-1], _streams(statuses, name)))
            restart_member(target, name, status, limit, trial=trial)
    except Refused as refused:
        if not restarted:
            raise
        raise Unavailable(
            "restart", f"incomplete after {', '.join(restarted)}: {refused}"
        ) from None
    _check_result(target, statuses, members, pending)


def _check_result(
    target: Target, before: Statuses, members: Sequence[str], pending: Mapping[str, Pending]
) -> None:
    """Raise Unavailable unless the restarted members commit or stream again. Warn of parameters
    that are still not in effect."""
    done = f"restarted {', '.join(members)}"
    if before.primary in members:
        require_commits(target, done)
    streamed = [name for name in members if _streams(before, name)]

    def missing(now: Statuses) -> list[str]:
        return [name for name in streamed if name != now.primary and not _streams(now, name)]

    def not_streaming(now: Statuses) -> str:
        return "; ".join(
            f"{name} does not stream: {state_message(own) if own else 'its agent does not answer'}"
            for name, own in now.by_node.items()
            if name in missing(now) and (own is None or _must_stream(own, before.by_node[name]))
        )

    if streamed and (why := remaining_problem(target, _STREAMS_S, not_streaming)):
        raise Unavailable("restart", f"{done}, but {why}; see PostgreSQL's log", "not_streaming")
    after = poll_agents(target)
    for name in missing(after):
        warn(
            f"warning: {name} does not stream yet; a standby first replays the WAL that it has, "
            "which includes any recovery_min_apply_delay; see `pgregent list`"
        )
    if after.primary not in (None, before.primary):
        warn(f"warning: {after.primary} has become the primary meanwhile; see `pgregent history`")
    for name in (name for name in members if pending[name]):
        if left := fetch_pending_restart(target, name, after.by_node.get(name), needed=False):
            first = "restart the primary, then " if _lowered(left) else ""
            warn(
                f"warning: {name}: not in effect yet: {', '.join(sorted(left))}; {first}run "
                "`pgregent restart --pending`"
            )


def _must_stream(now: Status, before: Status | None) -> bool:
    """True for a standby that may take over, unless it still replays the WAL that it had received
    before. PostgreSQL connects only after that, which takes hours on a delayed standby."""
    received = find_member(before, now["name"])["receive_lsn"]
    replayed = work["replayed"] if (work := now.get("work")) else 0
    has_backlog = received and 0 < replayed < parse_lsn(received)
    return leads_or_may_lead(now) and not has_backlog


def fetch_pending_restart(
    target: Target, name: str, status: Status | None, needed: bool
) -> Pending:
    """Ask the agent which parameters need a restart. `status` may predate the last configuration
    change, so it is only the fallback if the agent cannot be asked or is of an older release.
    Raises Refused and Unavailable if the answer is `needed`."""

    known: Pending = (status or {}).get("pending_restart") or {}
    if status is None or status["state"] != "running" or not status["dcs"]["ok"]:
        return known
    try:
        answer = ask_agent(target, name, ShowConfig(pending_restart=True), _APPLY_TIMEOUT_S)
    except (Refused, Unavailable):
        if needed:
            raise
        return known
    return known if answer.pending_restart is None else answer.pending_restart


def _lowered(pending: Pending) -> set[str]:
    """Return the pending parameters that can take effect only after the primary's restart."""
    limits = ((name, *pending[name]) for name in _LOWER_ON_PRIMARY_FIRST & set(pending))
    return {name for name, old, new in limits if new.isdigit() and int(new) < int(old)}


def _streams(statuses: Statuses, name: str) -> bool:
    status = statuses.by_node.get(name)
    return status is not None and find_member(status, name)["state"] == "streaming"


def _after_replay(standby: Operation, primary: str, streams: bool) -> Iterator[Status]:
    """Yield the standby's status once it has replayed the primary's startup, which carries the new
    limits."""
    end: int | None = None
    for status in standby.answers():
        own = find_member(status, standby.name)
        if status["primary"] != primary:
            yield status
        elif status["serving"] and own["replay_lsn"] and own["replay_lag"] is not None:
            replayed = parse_lsn(own["replay_lsn"])
            end = end or replayed + int(own["replay_lag"])
            if replayed >= end:
                yield status
        step = f"{standby.name}: waiting until it has replayed the restart of {primary}"
        if not streams:
            step += (
                f"; if it reads the archive, `SELECT pg_switch_wal()` on {primary} speeds that up"
            )
        standby.show(step)


def restart_member(
    target: Target,
    name: str,
    before: Status | None,
    limit: float,
    *,
    terminate: bool = False,
    trial: bool = False,
) -> None:
    """Restart a member's PostgreSQL, and wait for it. `before` is the member's status."""
    before = require_status(name, before)
    request = RestartServer(started_at=before["started_at"], terminate=terminate, trial=trial)
    ask_agent(target, name, request, _ACCEPT_TIMEOUT_S)
    old = before["processes"]["postmaster"]
    say(f"{name}: restart requested")

    restart = Operation(target, name, limit=limit)
    for status in restart:
        if status["restarting"]:
            continue
        # An agent that has restarted meanwhile has forgotten the request.
        if status["processes"]["postmaster"] in (None, old):
            why = status.get("restart_failure") or state_message(status)
            code = status.get("restart_failure_code", "")
            raise Unavailable(f"member {name}", f"restart failed: {why}", code)
        if status["state"] == "running" and (status["primary"] != name or status["serving"]):
            break
    say(f"{name}: restarted after {restart.seconds:.1f} s")

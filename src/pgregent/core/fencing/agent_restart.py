"""Restarts a primary's agent on request, while its PostgreSQL keeps serving.

The agent announces the restart, and each standby confirms that it awaits the next agent: for a
limited time, it then treats the agent's silence as a failure only if PostgreSQL does not respond
either. Once k synchronous standbys have confirmed, the guard lets the server run longer without an
agent (lease.py). Commits stay safe, because standbys stop confirming them before they vote. An
asynchronous primary writes a longer lease into the register instead.

If the failover timeout outlasts the ordinary lease, the standbys also wait out this longer one.
Otherwise a primary that is cut off just then would answer queries beside its successor.

Changes: agent.
"""

from pgregent.core.effects import Detach
from pgregent.core.fencing.lease import lease_end
from pgregent.core.fencing.short_lease import promised_seconds
from pgregent.core.state import State
from pgregent.core.timing import (
    AGENT_RESTART_LIMIT,
    DCS_FRESH,
    FAILOVER_TIME,
    STEP_TIMEOUT,
    surely_expired,
    suspect_primary_after,
)
from pgregent.core.types.register import Register


def awaited_term(state: State) -> int:
    """The primary's term, if the primary has announced a restart of its agent and this standby is
    still waiting for the new agent; otherwise 0."""
    register = state.register
    if register is None or register.electing or register.term == 0 or state.is_primary:
        return 0
    peer = state.peer(register.primary.name)
    record = peer.record
    if record is None or record.incarnation != register.primary:
        return 0
    since = max(peer.heard_at, state.started_at)
    may_serve = state.now - since < surely_expired(AGENT_RESTART_LIMIT)
    return register.term if peer.agent_restarts == register.term and may_serve else 0


def may_be_suspended(state: State) -> bool:
    """Whether this standby's asynchronous primary may be silent only because PostgreSQL was
    suspended there, for lack of replies from standbys (the short lease). That is assumed if the
    primary's last heartbeat reported a suspension, or its PostgreSQL responded after that
    heartbeat."""
    register = state.register
    if register is None or not register.sync_sets or register.electing or state.is_primary:
        return False
    peer = state.peer(register.primary.name)
    in_use = register.sync_set.asynchronous and state.settings.short_lease
    reported = peer.record is not None and peer.record.suspended
    return in_use and (reported or peer.probed_ok_at > peer.heard_at)


def suspicion_timeouts(state: State, register: Register) -> tuple[float, float]:
    """Two limits, in seconds, after which a standby suspects that the primary has failed. The first
    applies if both the primary's agent and its PostgreSQL are silent, the second if only the agent
    is. An election stops replication, so it begins no earlier than necessary."""
    settings = state.settings
    timeout = suspect_primary_after(settings, asynchronous=register.sync_set.asynchronous)
    lease = max(settings.lease, register.sync_set.lease, timeout)
    if awaited_term(state) and timeout > settings.lease and not register.sync_set.asynchronous:
        suspended_after = max(surely_expired(AGENT_RESTART_LIMIT), timeout)
        return suspended_after, suspended_after
    if awaited_term(state):
        # A busy machine, on which a restart is slow, also answers late.
        return max(STEP_TIMEOUT, timeout), max(AGENT_RESTART_LIMIT, timeout)
    if may_be_suspended(state):
        return lease, lease
    return max(timeout, promised_seconds(state, register) - FAILOVER_TIME), lease


def plan_agent_restart(state: State) -> None:
    """After a request to restart this agent, exit once the guard has confirmed that PostgreSQL may
    run until the next agent starts. Exit anyway if that is not needed or takes too long."""
    since = state.agent.restart_since
    if state.now < since or state.agent.exiting:
        return
    kept = state.server.confirmed_deadline
    has_time = kept is not None and kept >= since + AGENT_RESTART_LIMIT
    short_lease = state.server.short_lease
    has_time = has_time and short_lease.suspend_at is None and short_lease.pending is None
    if not has_time and _needs_time(state) and state.now - since < DCS_FRESH:
        return
    state.agent.exiting = True
    state.out.append(Detach())


def _needs_time(state: State) -> bool:
    """Whether a restart of the agent needs a later deadline for PostgreSQL: this is a running
    primary that is not shutting down, and would be stopped when its lease ends."""
    register = state.register
    if register is None or not register.sync_sets or not state.is_primary or not state.running:
        return False
    if state.operations.leaving is not None:
        return False
    return lease_end(state) is not None

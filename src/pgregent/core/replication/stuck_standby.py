"""Restarts a standby that its agent cannot detach from its upstream, promote or redirect.

That happens if the startup process is stopped, or if a replayed lock blocks the agent's login. The
lock returns after the restart. But a server that starts without an upstream receives no WAL, so the
agent needs no session to vote for it or to promote it.

Changes: process, role.
"""

from pgregent.core.effects import Follow, Stop
from pgregent.core.requests import request
from pgregent.core.state import State
from pgregent.core.state.roles import Standby
from pgregent.core.timing import CATCH_UP_LIMIT, LONG_WAIT, STEP_TIMEOUT
from pgregent.core.types.observation import PgState
from pgregent.core.types.problem_kinds import CATALOG_LOCKED
from pgregent.core.types.record import Record
from pgregent.core.types.register import Register
from pgregent.core.wal.high_water import raise_high_water


def restart_if_stuck(state: State, after: float) -> bool:
    """Stop this standby if its agent cannot control it, and the current election or term is at
    least `after` seconds old. Returns whether that is so. A later decision starts it again."""
    stuck = state.postgres.stuck
    if stuck is None or state.settings.paused or state.now - state.dcs.register_seen_at < after:
        return False
    # A start ends the WAL at any damage, and no heartbeat may have reported the commits behind it.
    raise_high_water(state, state.me.id, stuck.received)
    state.explain("restarting", f"{stuck.text}; restarting PostgreSQL")
    if request(state, Stop(immediate=True), preempt=isinstance(state.running_effect, Follow)):
        state.process.restarted_for_fault_at = state.now
        state.announce("restart", state.why)
    return True


def restart_if_stuck_in_outage(state: State, role: Standby, register: Register) -> bool:
    """Restart a stuck standby whose primary has been gone for a while, although no election has
    begun. Too few members may be left for one, and `failover --accept-loss` can promote only a
    server that its agent controls. Returns whether the server is being stopped."""
    stuck = state.postgres.stuck
    if (stuck is None and role.detached_in_term is None) or _primary_runs(state, register):
        role.detached_in_term = None
        return False
    is_outage = role.suspicion is not None and state.now - role.suspected_at >= STEP_TIMEOUT
    lately = state.now - state.process.restarted_for_fault_at < LONG_WAIT
    # Without the DCS, no loss can be accepted, and the primary may be running unseen.
    if stuck is None or stuck.streams or not is_outage or lately or not state.dcs.ok:
        return False
    if not restart_if_stuck(state, STEP_TIMEOUT):
        return False
    role.detached_in_term = register.term
    return True


def _primary_runs(state: State, register: Register) -> bool:
    """Whether the primary has lately reported that it runs as one. Its heartbeats in the DCS count
    too, because a firewall may separate the agents, and they can be several seconds apart."""
    peer = state.peers.get(register.primary.name)
    if peer is None or peer.record is None or peer.record.state is not PgState.PRIMARY:
        return False
    return state.now - peer.seen_at < CATCH_UP_LIMIT


def is_locked(record: Record) -> bool:
    """Whether this member reports a locked system catalog, which can block all logins, also those
    for replication."""
    return any(problem.kind == CATALOG_LOCKED for problem in record.problems)

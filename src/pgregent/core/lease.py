"""The primary's lease. It runs from the time of the request that the DCS or standbys answered.

When it ends, the guard suspends PostgreSQL. A renewal resumes it with its sessions: that is as safe
as a renewal in time, since it too shows that nobody had been elected (tests/model/lease.py).

Changes: server.
"""

from pgregent.core.effects import Deadline
from pgregent.core.events import DeadlineConfirmed
from pgregent.core.state import State
from pgregent.core.timing import AGENT_RESTART_LIMIT, DEADLINE_STEP, RETRY_AFTER
from pgregent.core.types.observation import PgState
from pgregent.core.types.register import Incarnation, Register, SyncSet


def grant_for(state: State) -> int:
    """The term whose primary this member has not sealed against (0: it has)."""
    register = state.register
    return 0 if register is None or state.in_election else register.term


def lease_end(state: State) -> float | None:
    """When this primary's lease ends. None: never, since no other member can be elected without
    this primary.

    The lease is renewed by a linearizable read that shows this member as the primary, or by grants
    from k members of the last sync set: k unsealed members leave fewer than the |members| - k + 1
    that an election needs. In asynchronous mode one member can elect, so all must grant. Older sync
    sets do not count: the write that drops them may have succeeded without a reply (tests/model).
    """
    register = state.register
    assert register is not None
    if register.sync_set.k == 0 and not register.sync_set.asynchronous:
        return None
    # In asynchronous mode others rely on the lease, so a read that shows an election renews none.
    relied_on = any(sync_set.asynchronous for sync_set in register.rules)
    read_at = state.dcs.confirmed_at if relied_on else state.dcs.read_at
    sync_set = register.sync_set
    needed = len(sync_set.members) if sync_set.asynchronous else sync_set.k
    end = max(read_at, _granted_at_least(state, register, needed)) + lease_duration(state, register)
    if not sync_set.asynchronous:
        return end
    # A primary in the minority will probably be replaced, and lose what it acknowledges. So it
    # stops early. One in the majority needs the rest of its lease for the DCS to elect a leader.
    majority_at = _granted_at_least(state, register, (len(sync_set.members) + 1) // 2)
    contact_at = max(read_at, majority_at)
    if contact_at >= state.agent.restart_since:
        return end
    return min(end, contact_at + state.settings.isolation_timeout)


def lease_duration(state: State, register: Register) -> float:
    """How long a renewal lasts. In asynchronous mode the sync sets state that, since others rely on
    it. The shortest counts, because any of the sets may have been dropped."""
    leases = [sync_set.lease for sync_set in register.rules if sync_set.lease]
    if not register.sync_set.lease:
        leases.append(state.settings.lease)
    return min(leases)


def guard_deadline(state: State) -> float | None:
    """When the guard has to stop this primary: when its lease ends, or later while its agent is
    being restarted. The longer time counts from the announcement that k members of the last sync
    set have answered; members of the early 0.1.0 builds never answer one. In asynchronous mode, the
    sync set gets a longer lease instead."""
    until, register = lease_end(state), state.register
    if until is None or register is None or state.now < state.agent.restart_since:
        return until
    if register.sync_set.asynchronous:
        return until
    awaited = _granted_at_least(state, register, register.sync_set.k, awaited=True)
    return max(until, awaited + AGENT_RESTART_LIMIT)


def _granted_at_least(
    state: State, register: Register, needed: int, *, awaited: bool = False
) -> float:
    """The newest time that `needed` members of the last sync set have granted."""
    sync_set = register.sync_set
    if needed == 0 or sync_set.writer != state.me:
        return float("-inf")
    times = (granted_at(state, register, m, awaited=awaited) for m in sync_set.members)
    granted = sorted(times, reverse=True)
    return granted[needed - 1] if len(granted) >= needed else float("-inf")


def granted_at(
    state: State, register: Register, member: Incarnation, *, awaited: bool = False
) -> float:
    """When this primary sent the newest heartbeat that `member` has granted; with `awaited`, the
    newest that announced a restart of the agent."""
    peer = state.peers.get(member.name)
    if peer is None or peer.record is None or peer.record.incarnation != member:
        return float("-inf")
    if peer.granted_term != register.term:
        return float("-inf")
    return peer.awaited_at if awaited else peer.granted_at


def has_lease(state: State) -> bool:
    """Whether this primary may serve right now."""
    until = lease_end(state)
    return until is None or state.now < until


def is_deadline_confirmed(state: State, sync_set: SyncSet) -> bool:
    """Whether the guard stops this primary in time, once only `sync_set` is listed. The members of
    an asynchronous sync set rely on its lease, which may be shorter than the one before."""
    kept = state.server.confirmed_deadline
    if sync_set.asynchronous:
        return kept is not None and kept <= state.now + sync_set.lease
    return sync_set.k == 0 or kept is not None


def renew_deadline(state: State, register: Register) -> None:
    """Send the end of the lease to the guard, unless that has passed and the guard may have one."""
    at = guard_deadline(state)
    if at is not None and at <= state.now:
        if state.server.deadline is not None:
            return
        at = state.now
    may_have_sessions = state.postgres.state in (PgState.PRIMARY, PgState.UNKNOWN)
    send_deadline(state, at, _grace(state, register) if may_have_sessions else 0.0)


def send_deadline(state: State, at: float | None, grace: float = 0.0) -> None:
    """Send a deadline that has moved, and repeat one that the guard may have missed."""
    server, sent = state.server, state.server.deadline
    moved = at != sent and (at is None or sent is None or abs(at - sent) >= DEADLINE_STEP)
    if moved or state.now >= server.repeat_deadline_at:
        server.deadline, server.repeat_deadline_at = at, state.now + RETRY_AFTER
        state.out.append(Deadline(at, grace))


def handle_deadline_confirmed(state: State, event: DeadlineConfirmed) -> None:
    """Note the guard's reply, unless it was about an earlier server."""
    if event.asked_at >= max(state.process.exited_at, state.process.started_at):
        state.server.confirmed_deadline = event.at
        if event.at is None and state.server.deadline is None and state.server.is_standby:
            state.server.repeat_deadline_at = float("inf")


def _grace(state: State, register: Register) -> float:
    """For how long the server stays suspended. Not forever: clients that can reach a new primary
    learn of it only when their sessions here end."""
    lease = lease_duration(state, register)
    if register.sync_set.asynchronous:
        lease = min(lease, state.settings.isolation_timeout)
    return max(0.0, state.settings.kill_after - lease)

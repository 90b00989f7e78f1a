"""The lease: the time for which a primary may serve without new confirmation from the DCS or its
standbys. A renewal counts from when the primary sent its request, not from the reply.

When the lease ends, the guard suspends PostgreSQL. A late renewal resumes the server with its
sessions. That is safe, because a late renewal also shows that no other primary had been elected
(tests/core/models/lease.py).

Changes: server.
"""

from pgregent.core.effects import Deadline
from pgregent.core.events import DeadlineConfirmed
from pgregent.core.state import State
from pgregent.core.timing import AGENT_RESTART_LIMIT, RETRY_AFTER, WATCHDOG_STEP, guard_step
from pgregent.core.types.observation import PgState
from pgregent.core.types.register import Incarnation, Register, SyncSet


def grant_for(state: State) -> int:
    """The term whose primary this member still accepts. Sent in heartbeats, this grant renews that
    primary's lease. It is 0 during an election, or without a register."""
    register = state.register
    return 0 if register is None or state.in_election else register.term


def lease_end(state: State, *, stops_early: bool = True) -> float | None:
    """When this primary's lease ends. None: never, since no other member can be elected without
    this primary's vote.

    A DCS read that shows this member as the primary, and in asynchronous mode no election, renews
    the lease. Standbys also renew it, by confirming a heartbeat while they are in no election (a
    grant). With ANY k of n standbys, k grants suffice, since the rest are fewer than the n - k + 1
    voters that an election needs. In asynchronous mode one standby can elect itself, so all must
    grant. Only the newest sync set counts: a write that drops the older sets may have succeeded
    without a reply (tests/core/models).

    Without `stops_early`, this is the end on which the other members rely.
    """
    register = state.register
    assert register is not None
    if register.sync_set.k == 0 and not register.sync_set.asynchronous:
        return None
    # In asynchronous mode others rely on the lease, so a read that shows an election renews none.
    relied_on = any(sync_set.asynchronous for sync_set in register.sync_sets)
    read_at = state.dcs.confirmed_at if relied_on else state.dcs.read_at
    sync_set = register.sync_set
    needed = len(sync_set.members) if sync_set.asynchronous else sync_set.k
    end = max(read_at, _granted_at_least(state, register, needed)) + lease_duration(state, register)
    if not sync_set.asynchronous or not stops_early:
        return end
    # A primary in the minority will probably be replaced, and lose what it acknowledges. So it
    # stops early. One in the majority needs the rest of its lease for the DCS to elect a leader.
    majority_at = _granted_at_least(state, register, (len(sync_set.members) + 1) // 2)
    contact_at = max(read_at, majority_at)
    if contact_at >= state.agent.restart_since:
        return end
    return min(end, contact_at + state.settings.isolation_timeout)


def lease_duration(state: State, register: Register) -> float:
    """For how many seconds the primary may serve after renewing its lease. In asynchronous mode,
    the register stores this duration with each set of standbys, which wait that long before a
    promotion. The shortest duration counts, because a newer register may list only that set."""
    leases = [sync_set.lease for sync_set in register.sync_sets if sync_set.lease]
    if not register.sync_set.lease:
        leases.append(state.settings.lease)
    return min(leases)


def guard_deadline(state: State) -> float | None:
    """When the guard has to suspend this primary; None: never. Normally that is the end of the
    lease. If k synchronous standbys have confirmed an announced restart of the agent, the primary
    may run for AGENT_RESTART_LIMIT from the announcement. In asynchronous mode, a restart puts a
    longer lease into the register instead.

    Example: n1 is the primary with ANY 1 (n2, n3) and a lease of 5 s. It sent its last successful
    DCS read at 100.0 s. n2 has confirmed the heartbeat that n1 sent at 100.6 s, and n3 the one sent
    at 100.4 s. One standby suffices, so the deadline is 100.6 + 5 = 105.6 s. If n2 had also
    confirmed a restart announced in that heartbeat, the deadline would be 100.6 + 30 = 130.6 s.
    """
    until = lease_end(state)
    register = state.register
    if until is None or register is None or state.now < state.agent.restart_since:
        return until
    if register.sync_set.asynchronous:
        return until
    awaited = _granted_at_least(state, register, register.sync_set.k, awaited=True)
    return max(until, awaited + AGENT_RESTART_LIMIT)


def _granted_at_least(
    state: State, register: Register, needed: int, *, awaited: bool = False
) -> float:
    """The latest time at which `needed` standbys of the newest sync set are known to have still
    accepted this primary; -inf if too few have confirmed a heartbeat."""
    sync_set = register.sync_set
    if needed == 0 or sync_set.primary != state.me:
        return float("-inf")
    times = (granted_at(state, register, m, awaited=awaited) for m in sync_set.members)
    granted = sorted(times, reverse=True)
    return granted[needed - 1] if len(granted) >= needed else float("-inf")


def granted_at(
    state: State, register: Register, member: Incarnation, *, awaited: bool = False
) -> float:
    """When this primary sent the newest heartbeat that `member` has confirmed while accepting it as
    the primary; -inf: none. With `awaited`, only a confirmation of an agent restart counts."""
    peer = state.peers.get(member.name)
    if peer is None or peer.record is None or peer.record.incarnation != member:
        return float("-inf")
    if peer.granted_term != register.term:
        return float("-inf")
    return peer.awaited_at if awaited else peer.granted_at


def has_lease(state: State) -> bool:
    """Whether this primary's lease, its time-limited permission to serve, is still valid or not
    needed."""
    until = lease_end(state)
    return until is None or state.now < until


def is_deadline_confirmed(state: State, sync_set: SyncSet) -> bool:
    """Whether the guard process has confirmed a time for suspending this primary that is safe once
    the standbys of `sync_set` alone can replace it. In asynchronous mode, that time must lie within
    the set's lease. In synchronous mode any time will do, and without standbys none is needed."""
    kept = state.server.confirmed_deadline
    if sync_set.asynchronous:
        return (
            kept is not None and kept + state.server.confirmed_slack <= state.now + sync_set.lease
        )
    return sync_set.k == 0 or kept is not None


def renew_deadline(state: State, register: Register) -> None:
    """Send the end of the lease to the guard as its deadline. If the lease has already expired, a
    guard that may have a deadline keeps it, and a guard without one gets the present time."""
    at = guard_deadline(state)
    if at is not None and at <= state.now:
        if state.server.deadline is not None:
            return
        at = state.now
    may_have_sessions = state.postgres.state in (PgState.PRIMARY, PgState.UNKNOWN)
    grace = _grace(state, register) if may_have_sessions else 0.0
    send_deadline(state, at, grace, _watchdog_slack(state, at))


def _watchdog_slack(state: State, at: float | None) -> float:
    """How long after the guard's deadline `at` a watchdog may reset the host. A primary that stops
    early to limit its loss must not lose its host to a freeze that the other members tolerate."""
    end = lease_end(state, stops_early=False) if state.settings.has_watchdog else None
    return 0.0 if at is None or end is None else max(0.0, end - at)


def send_deadline(state: State, at: float | None, grace: float = 0.0, slack: float = 0.0) -> None:
    """Send the deadline `at` (None: no limit) to the guard if it has changed enough, or if it is
    time to repeat it in case the guard missed it. An earlier deadline is sent at once. The step to
    a later one shrinks with the time that is left, so the guard has the true end before it acts."""
    server = state.server
    sent = state.server.deadline
    if at is None or sent is None:
        moved = at != sent
    else:
        step = guard_step(at - state.now)
        if state.settings.has_watchdog:
            step = min(step, WATCHDOG_STEP)
        is_earlier = at < sent or at + slack < sent + server.slack
        moved = is_earlier or (at != sent and at - sent >= step)
    if moved or state.now >= server.repeat_deadline_at:
        server.repeat_deadline_at = state.now + RETRY_AFTER
        server.deadline = at
        server.slack = slack
        state.out.append(Deadline(at=at, grace=grace, slack=slack))


def handle_deadline_confirmed(state: State, event: DeadlineConfirmed) -> None:
    """Record the deadline that the guard has confirmed, unless it was for an earlier run of
    PostgreSQL."""
    if event.asked_at >= max(state.process.exited_at, state.process.started_at):
        state.server.confirmed_deadline = event.at
        state.server.confirmed_slack = event.slack
        if event.at is None and state.server.deadline is None and state.server.is_standby:
            state.server.repeat_deadline_at = float("inf")


def _grace(state: State, register: Register) -> float:
    """For how many seconds the guard leaves the server suspended before killing it. There has to be
    a limit, because clients move to a new primary only when their old sessions end."""
    lease = lease_duration(state, register)
    if register.sync_set.asynchronous:
        lease = min(lease, state.settings.isolation_timeout)
    return max(0.0, state.settings.kill_after - lease)

"""The primary's lease. It runs from the time of the request that the DCS or standbys answered."""

from pgregent.core.effects import Deadline, Promote, Start
from pgregent.core.state import State
from pgregent.core.types import PgState, Register

DEADLINE_STEP = 0.25
DEADLINE_EVERY = 1.0
"""Seconds. The guard gets a new deadline once it has moved by DEADLINE_STEP. It gets the same one
again after DEADLINE_EVERY, since it may have missed one, or have that of an earlier agent."""

AGENT_RESTART_LIMIT = 30.0
"""Seconds for which a primary's PostgreSQL may run without its agent, and for which the standbys
wait for the next agent, if the restart was announced and they have answered."""


def grant_for(state: State) -> int:
    """The term whose primary this member has not sealed against (0: it has)."""
    register = state.register
    return 0 if register is None or register.electing else register.term


def authority_until(state: State) -> float | None:
    """When this primary's lease ends. None: never, since no other member can be elected without
    this primary.

    The lease is renewed by a linearizable read that shows this member as the primary, or by grants
    from k members of the last sync set: k unsealed members leave fewer than the |members| - k + 1
    that an election needs. In asynchronous mode one member can elect, so all must grant. Older sync
    sets do not count: the write that drops them may have succeeded without a reply (tests/model).
    """
    register = state.register
    assert register is not None
    if register.rule.k == 0 and not register.rule.asynchronous:
        return None
    # Who began an election counts from then on: reading of it is no proof where others rely on it.
    relied_on = any(rule.asynchronous for rule in register.rules)
    read_at = state.confirmed_at if relied_on else state.read_at
    return max(read_at, _granted_at(state, register)) + _lease(state, register)


def _lease(state: State, register: Register) -> float:
    """How long a renewal lasts. In asynchronous mode the sync sets state that, since others rely on
    it. The shortest counts, because any of the sets may have been dropped."""
    leases = [rule.lease for rule in register.rules if rule.lease]
    if not register.rule.lease:
        leases.append(state.settings.lease)
    return min(leases)


def stopped_at(state: State) -> float | None:
    """When the guard has to stop this primary: when its lease ends, or later while its agent is
    being restarted. The longer time counts from the announcement that k members of the last sync
    set have answered; members of the early 0.1.0 builds never answer one. In asynchronous mode, the
    sync set gets a longer lease instead."""
    until, register = authority_until(state), state.register
    if until is None or register is None or state.now < state.agent_restart_since:
        return until
    if register.rule.asynchronous:
        return until
    awaited = _granted_at(state, register, awaited=True)
    return max(until, awaited + AGENT_RESTART_LIMIT)


def _granted_at(state: State, register: Register, *, awaited: bool = False) -> float:
    rule = register.rule
    needed = len(rule.members) if rule.asynchronous else rule.k
    if needed == 0 or rule.writer != state.me:
        return float("-inf")
    granted: list[float] = []
    for member in rule.members:
        peer = state.peers.get(member.name)
        if peer is None or peer.record is None or peer.record.incarnation != member:
            continue
        if peer.granted_term == register.term:
            granted.append(peer.awaited_at if awaited else peer.granted_at)
    granted.sort(reverse=True)
    return granted[needed - 1] if len(granted) >= needed else float("-inf")


def has_authority(state: State) -> bool:
    """Whether this primary may serve right now."""
    until = authority_until(state)
    return until is None or state.now < until


def set_deadline(state: State) -> None:
    """Send the end of the lease to the guard. A primary that has been replaced keeps its last
    deadline until it is stopped."""
    register, running = state.register, state.postgres.state
    if register is None or register.term == 0:
        return
    promoting = isinstance(state.pg, Promote) or state.durable.promoting == register.term
    starting = isinstance(state.pg, Start) and state.pg.rule is not None
    if running is PgState.STARTING and state.durable.promoted == register.term:
        starting = True
    # While the cluster is paused, a server that does not answer gets new deadlines, too: its last
    # one would stop it.
    left_alone = running is PgState.UNKNOWN and state.settings.paused and state.server.opened
    # A server that refuses its agent (a new password, pg_hba) lives and serves clients.
    refuses = running is PgState.UNKNOWN and bool(state.postgres.refusal)
    refuses = refuses and state.durable.promoted == register.term
    serves = running is PgState.PRIMARY or left_alone or refuses
    if not state.is_primary or not (serves or promoting or starting):
        return
    at = stopped_at(state)
    if at is not None and at <= state.now:
        none_told = state.deadline is None and state.deadline_told_at > float("-inf")
        if not none_told:
            return
        at = state.now
    told = state.now - state.deadline_told_at < DEADLINE_EVERY
    moved = at != state.deadline and (
        at is None or state.deadline is None or abs(at - state.deadline) >= DEADLINE_STEP
    )
    if moved or not told:
        state.deadline, state.deadline_told_at = at, state.now
        state.out.append(Deadline(at))

"""One member's evidence that the primary has failed."""

from pgregent.core.failover.damping import is_damped
from pgregent.core.failover.futility import is_failover_futile
from pgregent.core.fencing.agent_restart import suspicion_timeouts
from pgregent.core.fitness.health import is_only_slow, last_wal_from_primary, received_nothing_for
from pgregent.core.state import State
from pgregent.core.timing import (
    HEARD_WITHIN,
    HEARTBEAT,
    NEWS_WITHIN,
    SETTLE_TIME,
    replace_hung_server_after,
)
from pgregent.core.types.observation import PgState
from pgregent.core.types.record import Record, Suspicion
from pgregent.core.types.register import Register

_NOT_RUNNING = (PgState.STOPPED, PgState.ABSENT, PgState.STARTING)


def suspicion(state: State, register: Register) -> Suspicion | None:
    """This standby's evidence that the primary has failed; None if it has none.

    The result `has_evidence` if the primary's agent reports a failure, or if that agent's
    connection was closed and PostgreSQL does not respond. Otherwise only a timeout has expired. A
    suspicion alone starts no election; see `pre_vote`.

    Example, with synchronous replication, a timeout of 1 s and a lease of 5 s: n2 gets the last
    heartbeat of the primary n1 at 10.0 s, and after 10.3 s tries to connect to n1's PostgreSQL. If
    n1's host has frozen, nothing answers, and n2 suspects n1 at about 11.0 s. If only n1's agent
    hangs, PostgreSQL answers, and n2 waits for a heartbeat until 15.0 s. If n1's agent instead
    reports a crash at 10.1 s, n2 has evidence at once.
    """
    name = register.primary.name
    term = register.term
    peer = state.peer(name)
    record = peer.record
    if record is not None and not peer.closed and peer.heard_at >= state.started_at:
        if record.incarnation != register.primary:
            why = f"primary {name} came back without its data or state directory"
            return Suspicion(term, True, why)
        asks = asks_for_failover(register, record)
        if asks and record.state is PgState.PRIMARY:
            why = f"primary {name} reports that it cannot accept writes: {record.why}"
            return Suspicion(term, True, why)
        if asks:
            return Suspicion(term, True, reports_crash(name))
    if peer.is_down:
        why = f"the agent of primary {name} has disconnected, and PostgreSQL does not respond"
        return Suspicion(term, True, why)
    grace = state.started_at + state.settings.startup_grace
    first = peer.unheard_since if peer.heard_at >= state.started_at else grace
    # After this agent was frozen, it gives the primary a short time to be heard. It does not
    # restart a long timeout, during which the promise of the short lease would expire.
    awake = state.now - state.agent.awake_since >= max(NEWS_WITHIN, state.settings.suspect_after)
    heard = first if awake else max(first, state.agent.awake_since)
    # WAL that arrives while heartbeats are overdue shows a busy host. A frozen one stops both.
    wal_at = last_wal_from_primary(state, register)
    is_busy = wal_at > heard + 2 * HEARTBEAT
    silent = state.now - max(wal_at if is_busy else heard, peer.probed_ok_at)
    answer_limit, heartbeat_limit = suspicion_timeouts(state, register)
    if is_failover_futile(state) or (is_damped(state) and not register.sync_set.asynchronous):
        answer_limit = max(answer_limit, state.settings.damped_timeout)
        heartbeat_limit = max(heartbeat_limit, state.settings.damped_timeout)
    # A primary that is reachable again may write the register before its heartbeat arrives.
    has_written = state.now - state.dcs.seq_seen_at < min(SETTLE_TIME, state.settings.suspect_after)
    if has_written and register.sync_set.asynchronous:
        answer_limit = heartbeat_limit = float("inf")
    # More WAL may have come since the last poll. A poll that hangs is not waited for.
    unseen = state.now - state.server.observed_at - HEARTBEAT if wal_at > float("-inf") else 0.0
    if silent >= answer_limit + min(max(0.0, unseen), HEARD_WITHIN):
        return Suspicion(term, False, f"no response from primary {name} for {silent:.1f} s")
    if state.now - heard >= heartbeat_limit:
        why = f"no heartbeat from the agent of primary {name} for {state.now - heard:.1f} s"
        return Suspicion(term, False, why)
    hang_limit = replace_hung_server_after(
        state.settings.suspect_after, state.settings.failover_timeout
    )
    if record is not None and _is_busy(state, register, record, hang_limit):
        return None
    since = max(peer.not_primary_since, state.dcs.register_seen_at, state.started_at)
    restarts = record is not None and record.restarts and not peer.closed
    limit = state.settings.primary_start_timeout if restarts else state.settings.startup_grace
    upgrades = restarts and register.pending_upgrade is not None
    if state.now - since >= limit and not upgrades:
        reported = record is not None and record.state in _NOT_RUNNING
        why = f"{name} has not come up as the primary after {state.now - since:.0f} s"
        return Suspicion(term, reported, why)
    stuck = record.answered_ago if record is not None and record.serving else 0.0
    if stuck >= hang_limit and silent < state.settings.suspect_after:
        why = f"PostgreSQL on primary {name} has not responded for {stuck:.1f} s"
        return Suspicion(term, False, why)
    return None


def _is_busy(state: State, register: Register, record: Record, hang_limit: float) -> bool:
    """Whether the primary's heartbeat, `record`, shows a server that answers late but may still
    commit. After a few seconds its agent reports that server's state as unknown."""
    is_late = record.slow and record.state in (PgState.PRIMARY, PgState.UNKNOWN)
    return is_late and is_only_slow(
        state.settings,
        record.problems,
        unanswered_for=record.answered_ago,
        without_wal_for=received_nothing_for(state, register),
        hang_limit=hang_limit,
    )


def reports_crash(name: str) -> str:
    """The text that explains an election after the primary `name` has reported its own crash."""
    return f"primary {name} reports that PostgreSQL is down"


def asks_for_failover(register: Register, record: Record) -> bool:
    """Whether the primary's heartbeat, `record`, asks another member to take over. A request from
    an earlier term, before that primary was elected again, does not count."""
    known = record.register
    return record.requests_failover and known is not None and known.term == register.term


def wants_probe(state: State, register: Register) -> bool:
    """Whether to test the primary's PostgreSQL with a new connection, because the primary's agent
    has disconnected or its heartbeats are late."""
    peer = state.peer(register.primary.name)
    late = state.now - max(peer.unheard_since, state.started_at) > 3 * HEARTBEAT
    return peer.closed or late

"""Judges whether this member's running PostgreSQL server responds, is merely slow, or hangs.

The agent sends status queries over one persistent monitoring connection. It also opens a new
connection every few seconds, the login check, since new clients may fail while old sessions work.
The adapter in server/monitor/observer.py does both, keeps the facts in `Responses`, and
calls the functions here directly. A rejected login counts as a response. A late response is excused
while the CPUs are overloaded or sessions wait for a lock, because a failover would cure neither.

For example, a server last responds at 10 s, and its next query hangs. On an idle machine, the agent
abandons that query at 11 s and sends another. It reports its last observation until 14 s, and an
unknown state from then on. On an overloaded machine, the agent waits for the first query until
40 s, and meanwhile counts the server as responding whenever it sees the postmaster run.
"""

from dataclasses import dataclass
from math import inf

from pgregent.core.timing import (
    BUSY_LIMIT,
    LOGIN_EVERY,
    LOGIN_HANGS_AFTER,
    RESPONSE_TIMEOUT,
    UNKNOWN_AFTER,
)
from pgregent.core.types.observation import Fault


@dataclass(frozen=True, slots=True)
class SessionError:
    """An error with which the server fails every new session, and since when sessions fail."""

    text: str
    since: float
    after_authentication: bool


@dataclass(slots=True, kw_only=True)
class Responses:
    """What an agent has seen of its server's responses. All times are on the agent's clock."""

    responded_at: float = 0.0
    """When the server last counted as responding; 0 if it has not responded since its start."""
    postmaster_ran_at: float = -inf
    """When the agent last saw that the postmaster process was not frozen."""
    postmaster_ran_before: float = -inf
    """The value that `postmaster_ran_at` had when the agent began its current observation."""
    busy_at: float = -inf
    """When the agent last found the CPUs overloaded, or the server's CPU limit used up."""
    progressed_at: float = -inf
    """When a promotion, which occupies the monitoring connection, last made progress."""
    queries_hang_since: float = inf
    """When the agent sent the first of the queries that have hung for longer than BUSY_LIMIT."""
    flush_waits_since: float = inf
    """Since when the server has had unflushed WAL without flushing any of it."""
    login_began_at: float = -inf
    """When the agent began its latest login check."""
    login_unanswered: bool = False
    """True if the server did not respond to the last login check that has ended."""
    login_took: float = 0.0
    """The duration of the last login check that has ended."""
    login_late_for: float = 0.0
    """How long logins have waited for no known reason while the server answered queries."""
    session_error: SessionError | None = None

    def forget_server(self) -> None:
        """Forget the responses and faults of a server that has exited."""
        self.responded_at = self.login_took = self.login_late_for = 0.0
        self.login_unanswered = False
        self.session_error = None
        self.queries_hang_since = inf


def is_unresponsive(facts: Responses, now: float, *, login_pending: bool) -> bool:
    """True if new clients may get no response, even if the monitoring connection works: the
    postmaster is frozen, or a login check got no response, or is late although CPUs are free."""
    late = login_pending and not has_recent_login(facts, now) and not _is_busy(facts, now)
    return late or facts.login_unanswered or now - facts.postmaster_ran_at >= RESPONSE_TIMEOUT


def is_state_unknown(responded_at: float, now: float) -> bool:
    """True if a server has been silent for so long that its agent must stop reporting the last
    state that it has observed."""
    return now - responded_at >= UNKNOWN_AFTER


def _is_busy(facts: Responses, now: float) -> bool:
    return now - facts.busy_at < RESPONSE_TIMEOUT


# --- queries -----------------------------------------------------------------------------------


def count_query_response(facts: Responses, asked_at: float) -> None:
    """Advance `responded_at` after an answered query. An old session can answer although
    nobody can connect, so the answer counts only as of a time at which the postmaster also ran."""
    if not facts.login_unanswered:
        facts.responded_at = max(facts.responded_at, min(facts.postmaster_ran_before, asked_at))


def excuse_throttling(facts: Responses, now: float, *, runs: bool, throttled: bool) -> bool:
    """Count the status of a running server as current, however long it took to get, if the server
    has used up its CPU limit. Return True in that case. The agent may be under the same limit, and
    may itself have caused seconds of the delay."""
    if excused := runs and throttled:
        facts.responded_at = now
    return excused


def excuse_late_query(
    facts: Responses, now: float, asked_at: float, *, frozen: bool, queued: bool, locked: bool
) -> bool:
    """Return True if the agent should keep waiting for a late status query, and False if it should
    abandon the query. The agent never waits if the session's process is `frozen`.

    It waits up to BUSY_LIMIT if the CPUs are overloaded or a catalog is `locked`, and the server
    counts as responding meanwhile. It also waits if the query is `queued` behind the agent's other
    work on the monitoring connection, but the server then does not count as responding."""
    busy = _is_busy(facts, now) or locked
    too_long = now - max(asked_at, facts.progressed_at) >= BUSY_LIMIT
    if frozen or too_long or not (busy or queued):
        # The next query does not get BUSY_LIMIT again.
        facts.queries_hang_since = asked_at if busy and too_long else inf
        return False
    if busy:
        facts.responded_at = max(facts.responded_at, facts.postmaster_ran_before)
    return True


# --- logins ------------------------------------------------------------------------------------


def is_login_due(facts: Responses, now: float, *, ready: bool) -> bool:
    """True if the agent should begin another login check. It checks sooner than usual if the last
    login has failed, if the disk may be hanging, or if postmaster.pid does not show the server as
    `ready`."""
    failed = facts.login_unanswered or facts.session_error is not None
    flush_hangs = now - facts.flush_waits_since >= RESPONSE_TIMEOUT
    interval = RESPONSE_TIMEOUT if failed or flush_hangs or not ready else LOGIN_EVERY
    return now - facts.login_began_at >= interval


def has_recent_login(facts: Responses, now: float) -> bool:
    """True if the agent began its latest login check too recently to call it late or repeat it."""
    return now - facts.login_began_at < RESPONSE_TIMEOUT


def count_login_response(facts: Responses, asked_at: float, *, connected: bool) -> None:
    """Advance `responded_at` after an answered login check. If the agent is `connected`,
    only the server's first response counts: after that, the server must answer status queries."""
    if not connected or not facts.responded_at:
        facts.responded_at = max(facts.responded_at, asked_at)


def may_login_hang(facts: Responses, *, login_pending: bool, locked: bool) -> bool:
    """True if a login check is waiting or has timed out, and no lock on a catalog explains that."""
    return (login_pending or facts.login_took >= BUSY_LIMIT) and not locked


def count_login_delay(facts: Responses, now: float, seconds: float) -> bool:
    """Count `seconds`, in which the server answered queries, against a waiting login check, unless
    the CPUs are overloaded. Return True once, when the total reaches LOGIN_HANGS_AFTER: the agent
    should then try another login, because perhaps only that one session hangs."""
    before = facts.login_late_for
    if not _is_busy(facts, now):
        facts.login_late_for += min(seconds, RESPONSE_TIMEOUT)
    return before < LOGIN_HANGS_AFTER <= facts.login_late_for


def login_hang(facts: Responses) -> Fault | None:
    """Return the fault of a server that answers queries but leaves logins waiting, if it does."""
    seconds = facts.login_late_for - LOGIN_HANGS_AFTER
    text = "every new session fails (no response)"
    return (
        Fault(text=text, seconds=seconds, of_disk=False, restart_helps=False)
        if seconds > 0
        else None
    )


def session_fault(error: SessionError, now: float) -> Fault:
    """Return the fault of a server that fails every new session with this error. The cause of an
    error after authentication is in the server's files or settings, so a restart does not help."""
    text = f"every new session fails ({error.text})"
    restart_helps = not error.after_authentication
    return Fault(text=text, seconds=now - error.since, of_disk=False, restart_helps=restart_helps)

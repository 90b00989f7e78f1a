"""What endangers backups, consumers or a failover at this member, and when that is announced."""

from pgregent.core.state import State
from pgregent.core.types import FAILOVER_LAG, PgState, Problem

LAG_TOLERATED = 1.0
"""Seconds for which all standbys may lag before that counts as a problem."""
FORGOTTEN_AFTER = 3600.0
"""Seconds without a problem after which it is announced again if it comes back."""


def problems(state: State) -> tuple[Problem, ...]:
    """The problems that the adapters report, and those that the core sees itself."""
    if state.server.lagged_for <= LAG_TOLERATED or not _all_lag(state):
        return state.postgres.problems
    text = (
        "all standbys lag by more than maximum_lag_on_failover "
        f"({state.settings.maximum_lag} bytes), so none would take over: reduce the write load, "
        "raise that limit, or use synchronous replication"
    )
    return (*state.postgres.problems, Problem(FAILOVER_LAG, text))


def note_problems(state: State) -> None:
    """Take in a new observation: time the standbys' lag, and announce new problems."""
    server = state.server
    server.lags_since = min(server.lags_since, state.now) if _all_lag(state) else float("inf")
    server.lagged_for = max(0.0, state.now - server.lags_since)
    known = {p: at for p, at in state.problems_seen.items() if state.now - at < FORGOTTEN_AFTER}
    for problem in state.postgres.problems:
        if problem not in known:
            state.announce("problem", problem.text)
        known[problem] = state.now
    state.problems_seen = known


def _all_lag(state: State) -> bool:
    """Whether this is an asynchronous primary, and all members that stream from it lag too much."""
    register, postgres = state.register, state.postgres
    if register is None or not state.is_primary or postgres.state is not PgState.PRIMARY:
        return False
    if postgres.position is None or not register.rules or not register.rule.asynchronous:
        return False
    names = {name.lower() for m in register.rule.members for name in (m.name, m.label)}
    flushed = [w.flush_lsn for w in postgres.walsenders if w.application_name.lower() in names]
    return bool(flushed) and postgres.position.lsn - max(flushed) > state.settings.maximum_lag

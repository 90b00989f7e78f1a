"""What endangers backups, consumers or a failover at this member, and when that is announced.

Changes: agent, postgres, server.
"""

from dataclasses import replace

from pgregent.core.backoff import without_next_attempt
from pgregent.core.fitness.collations import collation_problems, is_known_to_differ
from pgregent.core.fitness.health import lasting_fault
from pgregent.core.minor_releases import minor_release_problems
from pgregent.core.state import State
from pgregent.core.synchronous.site_problems import site_problems
from pgregent.core.synchronous.sync_sets import synchronous_standby_names
from pgregent.core.timing import LONG_WAIT, REMEMBERED_FOR, RESPONSE_GAP, SETTLE_TIME
from pgregent.core.types.durable import Stage
from pgregent.core.types.observation import PgState, Postgres, Problem
from pgregent.core.types.problem_kinds import (
    FAILOVER_LAG,
    MEMBER_UNFIT,
    OLD_RELEASE,
    SCRIPT_RUNS_LONG,
    STANDBY_STUCK,
)


def problems(state: State) -> tuple[Problem, ...]:
    """This member's problems to show to the operator: those observed on PostgreSQL, plus at most
    one derived here, such as a lasting fault, stuck replication, or too much lag for a failover."""
    if (fault := lasting_fault(state)) is not None:
        return (*state.postgres.problems, Problem(kind=MEMBER_UNFIT, text=fault.text))
    if state.postgres.control_error and not _is_changing_files(state):
        return (
            *state.postgres.problems,
            Problem(kind=MEMBER_UNFIT, text=state.postgres.control_error),
        )
    upstream = state.server.upstream
    error = state.postgres.upstream_error
    if upstream is not None and error and _should_accept_logins(state, upstream.name):
        text = f"cannot stream from {upstream.name}: {error}"
        return (*state.postgres.problems, Problem(kind=STANDBY_STUCK, text=text))
    if upstream is not None and state.now - state.server.without_wal_since > LONG_WAIT:
        cause = error or "this standby's PostgreSQL log has the cause; see docs/monitoring.md#logs"
        if not state.postgres.streaming and state.postgres.replay_lsn < state.server.wal_end:
            cause = "replay is paused, or blocked by a query"
        text = f"no WAL from {upstream.name} for over a minute; {cause}"
        return (*state.postgres.problems, Problem(kind=STANDBY_STUCK, text=text))
    if state.server.lagged_for <= SETTLE_TIME or not _all_lag(state):
        return state.postgres.problems
    text = (
        "all standbys lag by more than maximum_lag_on_failover "
        f"({state.settings.maximum_lag} bytes), so none would take over: reduce the write load, "
        "raise that limit, or use synchronous replication"
    )
    return (*state.postgres.problems, Problem(kind=FAILOVER_LAG, text=text))


def release_problems(state: State) -> tuple[Problem, ...]:
    """A problem for each running member whose release is unsupported. Every member reports it,
    because the old one cannot, and may be the primary."""
    return tuple(
        Problem(kind=OLD_RELEASE, text=f"the agent of {name} is of a release before 0.7")
        for name, peer in state.peers.items()
        if peer.record and peer.record.is_unsupported and state.recent_record_or_dcs(name)
    )


def _is_changing_files(state: State) -> bool:
    """Whether any action on PostgreSQL, upgrade step, clone or rewind is unfinished, and so may
    have left the data directory incomplete."""
    works = state.running_effect is not None or state.operations.upgrade_work.effect is not None
    return works or state.durable.stage in (Stage.CLONE, Stage.REWIND)


def _should_accept_logins(state: State, name: str) -> bool:
    record = state.recent_record(name)
    return record is not None and (record.serving or record.state is PgState.STANDBY)


def note_long_scripts(state: State, outdated: Postgres) -> None:
    """Take the reports of long scripts from an observation that is otherwise ignored, as all are
    while a script fills the data directory."""
    known = state.postgres.problems
    others = [problem for problem in known if problem.kind != SCRIPT_RUNS_LONG]
    scripts = [problem for problem in outdated.problems if problem.kind == SCRIPT_RUNS_LONG]
    if scripts or len(others) < len(known):
        state.postgres = replace(state.postgres, problems=(*others, *scripts))


def note_problems(state: State) -> None:
    """After each observation of PostgreSQL, track how long replication has been stuck or lagging
    and how long commits have been blocked, and log new problems of the server or the sites."""
    server = state.server
    postgres = state.postgres
    end = max(postgres.replay_lsn, postgres.position.lsn if postgres.position else 0)
    # PostgreSQL reconnects only after it has replayed its local WAL.
    replays = postgres.replay_delayed or postgres.replay_lsn != server.replay_lsn
    waits = end == server.wal_end and not replays and _upstream_has_more(state, end)
    server.without_wal_since = min(server.without_wal_since, state.now) if waits else float("inf")
    server.replay_lsn = postgres.replay_lsn
    server.wal_end = end
    server.lags_since = min(server.lags_since, state.now) if _all_lag(state) else float("inf")
    server.lagged_for = max(0.0, state.now - server.lags_since)
    is_blocked = server.opened and (postgres.commit_waits or _lacks_confirmations(state))
    server.blocked_since = min(server.blocked_since, state.now) if is_blocked else float("inf")
    known = {
        p: at for p, at in state.agent.problems_seen.items() if state.now - at < REMEMBERED_FOR
    }
    of_collations = collation_problems(state) if is_known_to_differ(state) else ()
    of_releases = (*release_problems(state), *minor_release_problems(state))
    for found in (*postgres.problems, *of_collations, *of_releases):
        problem = Problem(kind=found.kind, text=without_next_attempt(found.text))
        if problem not in known:
            state.announce("problem", problem.text)
        known[problem] = state.now
    state.agent.problems_seen = known
    # These are announced each time: they come and go with the sync set, whose changes are damped.
    before = state.agent.site_problems
    state.agent.site_problems = site_problems(state)
    for problem in state.agent.site_problems:
        if problem not in before:
            state.announce("problem", problem.text)


def _lacks_confirmations(state: State) -> bool:
    """Whether too few standbys confirm WAL for the sync set that PostgreSQL has loaded."""
    postgres = state.postgres
    sync_sets = state.register.sync_sets if state.register else ()
    stuck = {n for n, (_, at) in state.server.unconfirmed.items() if state.now - at > RESPONSE_GAP}
    confirming = {w.application_name.lower() for w in postgres.walsenders if w.streaming} - stuck
    return any(
        sync_set.strict or sum(m.label.lower() in confirming for m in sync_set.members) < sync_set.k
        for sync_set in sync_sets
        if synchronous_standby_names(sync_set) == postgres.standby_names
    )


def _upstream_has_more(state: State, end: int) -> bool:
    """Whether this is a standby that should be receiving WAL after `end`. A walreceiver can show
    "streaming" without getting any."""
    upstream = state.server.upstream
    postgres = state.postgres
    if upstream is None or postgres.state is not PgState.STANDBY or state.reads_archive:
        return False
    if state.is_standby_leader:
        return state.settings.follows_host and not state.server.streaming_steadily
    record = state.recent_record(upstream.name)
    if record is None or record.position is None:
        return False
    return (record.position.lsn if record.state is PgState.PRIMARY else record.replay_lsn) > end


def _all_lag(state: State) -> bool:
    """Whether this is an asynchronous primary, and all members that stream from it lag too much."""
    register = state.register
    postgres = state.postgres
    if register is None or not state.is_primary or postgres.state is not PgState.PRIMARY:
        return False
    if postgres.position is None or not register.sync_sets or not register.sync_set.asynchronous:
        return False
    names = {name.lower() for m in register.sync_set.members for name in (m.name, m.label)}
    flushed = [w.flush_lsn for w in postgres.walsenders if w.application_name.lower() in names]
    return bool(flushed) and postgres.position.lsn - max(flushed) > state.settings.maximum_lag

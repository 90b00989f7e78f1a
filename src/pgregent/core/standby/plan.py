"""Chooses a standby's next step from the state of its server. Standby clusters use it too.

Changes: rejoining, server.
"""

from pgregent.core.effects import Start, Stop
from pgregent.core.failover.detection import watch_primary
from pgregent.core.failover.voting import stop_if_silent, vote_in_election
from pgregent.core.replication.cascading import application_name, choose_upstream, verify_timeline
from pgregent.core.replication.stuck_standby import (
    is_locked,
    restart_if_stuck,
    restart_if_stuck_in_outage,
)
from pgregent.core.replication.upstream import LOST_STATE, NO_UPSTREAM, has_upstream, primary_serves
from pgregent.core.requests import address, request, restart_if_sessions_fail
from pgregent.core.standby.following import follow
from pgregent.core.standby.replacing_data import replace_data, try_restore_backup
from pgregent.core.standby.when_to_clone import (
    awaits_disk,
    keep_data_without_upstream,
    new_data_needed,
    reclone_if_promoted_manually,
    reclone_if_source_replaced,
    stop_for_clone,
    stop_if_diverged,
    stop_if_doubtful,
    stop_if_wal_is_gone,
)
from pgregent.core.state import State
from pgregent.core.state.roles import Standby
from pgregent.core.timing import CLIENT_WAIT, CLIENTS_RECONNECT, LONG_WAIT, STEP_TIMEOUT
from pgregent.core.types.durable import Stage
from pgregent.core.types.observation import PgState
from pgregent.core.types.register import Register
from pgregent.core.wal.timelines import Rejoin, is_takeover_complete


def plan_standby(state: State, role: Standby, register: Register) -> None:
    """Choose a standby's next step: vote if an election is in progress, else monitor the primary
    and replicate."""
    state.rejoining.diverged_at = 0
    if reclone_if_source_replaced(state, register):
        return
    reclone_if_promoted_manually(state, register)
    if stop_for_clone(state):
        return
    if register.electing:
        vote_in_election(state, register)
        return
    watch_primary(state, role, register)
    if not state.votes_early:
        state.server.vote = None
        if not restart_if_stuck_in_outage(state, role, register):
            run_standby(state, role, register)


def run_standby(state: State, role: Standby, register: Register) -> None:
    """Keep the server running as a standby of its upstream; rewind or clone it where needed."""
    stop_if_stranded = stop_if_diverged if register.is_standby_cluster else stop_if_wal_is_gone
    if stop_for_clone(state) or stop_if_stranded(state, register):
        return
    if _restart_brings_wal(state, register) and restart_if_stuck(state, STEP_TIMEOUT):
        return
    if not (awaits_disk(state) or stop_if_doubtful(state, register)):
        _plan_server(state, role, register)


def _plan_server(state: State, role: Standby, register: Register) -> None:
    # A suspended server cannot say what it is, but only a primary gets suspended.
    match PgState.PRIMARY if state.is_suspended and not state.running else state.postgres.state:
        case PgState.PRIMARY:
            state.explain(
                "fenced",
                f"{register.primary.name} is the primary of term {register.term}; stopping this "
                "old primary",
            )
            if register.is_standby_cluster:
                state.explain("fenced", "a standby cluster has no primary")
            request(state, Stop(immediate=True), preempt=True)
        case PgState.STANDBY if state.durable.promoting:
            state.explain(
                "fenced", "another member became primary during this promotion; stopping PostgreSQL"
            )
            request(state, Stop(immediate=True), preempt=True)
        case PgState.STANDBY if restart_if_sessions_fail(state):
            pass
        case PgState.STANDBY:
            follow(state, role, register)
        case PgState.STARTING if state.postgres.position is not None:
            # It accepts no connections before WAL of a primary comes.
            follow(state, role, register)
        case PgState.STOPPED | PgState.STARTING if _waits_for_former_upstream(
            state, role, register
        ):
            former = "leader" if register.is_standby_cluster else "primary"
            state.explain(
                "restarting", f"PostgreSQL is waiting for WAL from a former {former}; restarting it"
            )
            request(state, Stop(immediate=False), preempt=isinstance(state.running_effect, Start))
        case PgState.STOPPED:
            _start_standby(state, role, register)
        case PgState.ABSENT if try_restore_backup(state, register):
            pass
        case PgState.ABSENT:
            condition = "being repaired in place" if state.rejoining.is_repairing else "empty"
            replace_data(state, register, Rejoin.CLONE, f"the data directory is {condition}")
        case PgState.STARTING if (
            register.is_standby_cluster or state.durable.stage is not Stage.REWOUND
        ):
            state.explain("recovering", "waiting for PostgreSQL to finish recovery")
        case PgState.STARTING | PgState.UNKNOWN:
            stop_if_silent(state, state.settings.primary_start_timeout)


def _waits_for_former_upstream(state: State, role: Standby, register: Register) -> bool:
    """Whether this starting standby needs a restart, because it is still configured to stream from
    a former primary or leader STEP_TIMEOUT after the change. It may need more WAL before it accepts
    connections, and without a connection the agent cannot redirect it. False while the cluster is
    paused."""
    starts = isinstance(state.running_effect, Start) or state.postgres.state is PgState.STARTING
    earlier = starts and 0 < state.server.requested_term < register.term
    lately = state.now - state.dcs.register_seen_at < STEP_TIMEOUT
    if register.is_standby_cluster:
        upstream = choose_upstream(state, role, register)
        good = (("", 0), address(state, upstream), address(state, register.primary))
        earlier = starts and has_upstream(state) and state.server.upstream_address not in good
        lately = state.now - state.dcs.seq_seen_at < STEP_TIMEOUT
    return earlier and not lately and not state.settings.paused


def _restart_brings_wal(state: State, register: Register) -> bool:
    """Whether a restart could help this stuck standby: it receives no WAL although the primary is
    serving, and no restart was tried recently in this term."""
    stuck = state.postgres.stuck
    record = state.recent_record(register.primary.name)
    if stuck is None or stuck.streams or state.postgres.state is PgState.STARTING:
        return False
    sends = record is not None and primary_serves(state, register) and not is_locked(record)
    lately = state.now - state.process.restarted_for_fault_at < LONG_WAIT
    return sends and not (lately and state.server.requested_term == register.term)


def _start_standby(state: State, role: Standby, register: Register) -> None:
    replaced = state.operations.reinit or state.durable.stage is Stage.CLONE
    unknown = state.postgres.disk_timeline == 0 and not replaced
    if state.running_effect is not None or unknown:
        if state.running_effect is None:
            state.explain("checking_data", "checking the data directory (pg_controldata)")
        return
    if not register.is_standby_cluster and _wait_for_primary(state, register):
        return
    cascade = state.durable.cascaded_from.name
    stage = state.durable.stage
    reached = max(state.postgres.disk_timeline, state.postgres.newest_history)
    is_detached = role.detached_in_term == register.term
    keep_data_without_upstream(state, register)
    if stage is Stage.NONE and not verify_timeline(state, reached):
        state.explain(
            "checking_timeline",
            f"checking the timeline received from the cascading upstream {cascade}",
        )
    elif (needed := new_data_needed(state, register)) is not None:
        replace_data(state, register, *needed)
    elif stage is Stage.REWOUND and not is_takeover_complete(register):
        state.explain("starting", f"waiting for the promotion of {register.primary.name}")
    elif not has_upstream(state):
        state.why = NO_UPSTREAM
        request(state, Start(register.term, None, None))
    elif (
        register.is_standby_cluster
        or (stage is Stage.REWOUND and state.durable.rewound == register.term)
        or (state.postgres.disk_timeline == register.term and not is_detached)
    ):
        source = (
            choose_upstream(state, role, register)
            if register.is_standby_cluster
            else register.primary
        )
        state.explain("starting", f"starting as a standby of {source.name}")
        if stage is Stage.REWOUND:
            state.explain(
                "starting", f"pg_rewind has finished: starting as a standby of {source.name}"
            )
        name = application_name(state, register)
        request(state, Start(register.term, None, source, application_name=name))
    else:
        state.explain("starting", "starting PostgreSQL without an upstream, to find the end of WAL")
        request(state, Start(register.term, None, None))


def _wait_for_primary(state: State, register: Register) -> bool:
    """Whether this stopped standby has to wait before it can be started to stream from the primary.
    If the wait may be long, start it without an upstream, because `failover --accept-loss` can only
    promote a running server."""
    name = register.primary.name
    # If they share a machine or its disk, recovery here would slow the new primary down.
    opens = state.now - state.dcs.register_seen_at < CLIENT_WAIT
    # After an upgrade, the primary opens only once a standby has started.
    opens = opens and not state.is_as_upgraded
    # The register's last change is the one that lets the new primary open.
    reconnect = state.postgres.was_primary and state.now - state.dcs.seq_seen_at < CLIENTS_RECONNECT
    if name == state.me.name:
        state.why = LOST_STATE
        if state.durable.stage is Stage.NONE:
            request(state, Start(register.term, None, None))
    elif opens and (reconnect or not primary_serves(state, register)):
        state.explain(
            "starting",
            f"delaying the start of PostgreSQL until the new primary {name} accepts writes",
        )
    elif state.peer(name).record is None:
        state.explain("primary_unknown", f"waiting to learn the address of the primary {name}")
        if state.durable.stage is Stage.NONE and state.now - state.started_at >= CLIENT_WAIT:
            request(state, Start(register.term, None, None))
    else:
        return False
    return True

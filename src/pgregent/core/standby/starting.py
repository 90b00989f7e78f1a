"""Starts a stopped standby."""

from pgregent.core.cascading import application_name, choose_upstream, verify_timeline
from pgregent.core.effects import Start
from pgregent.core.requests import request
from pgregent.core.standby.replacing_data import replace_data
from pgregent.core.standby.when_to_clone import keep_data_without_upstream, new_data_needed
from pgregent.core.state import State
from pgregent.core.state.roles import Standby
from pgregent.core.timing import CLIENT_WAIT, CLIENTS_RECONNECT
from pgregent.core.types.durable import Stage
from pgregent.core.types.register import Register
from pgregent.core.upstream import LOST_STATE, NO_UPSTREAM, has_upstream, primary_serves


def start_standby(state: State, role: Standby, register: Register) -> None:
    replaced = state.operations.reinit or state.durable.stage is Stage.CLONE
    unknown = state.postgres.disk_timeline == 0 and not replaced
    if state.running_effect is not None or unknown:
        if state.running_effect is None:
            state.explain("checking_data", "checking the data directory (pg_controldata)")
        return
    if not register.is_standby_cluster and _wait_for_primary(state, register):
        return
    cascade, stage = state.durable.cascaded_from.name, state.durable.stage
    reached = max(state.postgres.disk_timeline, state.postgres.newest_history)
    keep_data_without_upstream(state, register)
    if stage is Stage.NONE and not verify_timeline(state, reached):
        state.explain(
            "checking_timeline",
            f"checking the timeline received from the cascading upstream {cascade}",
        )
    elif (needed := new_data_needed(state, register)) is not None:
        replace_data(state, register, *needed)
    elif not has_upstream(state):
        state.why = NO_UPSTREAM
        request(state, Start(register.term, None, None))
    elif (
        register.is_standby_cluster
        or stage is Stage.REWOUND
        or state.postgres.disk_timeline == register.term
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

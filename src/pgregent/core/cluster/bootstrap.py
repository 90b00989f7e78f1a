"""Creates the cluster: one member claims the register, creates the data directory, and is the first
primary. Its term is its timeline: 1 after initdb, a later one after a recovery from a backup. If
the cluster was released to Patroni, the agents end instead.

Changes: agent, durable.
"""

from dataclasses import replace

from pgregent.core.effects import Exit, Initdb, Start, Stop
from pgregent.core.failover.standby_leader import as_standby_cluster
from pgregent.core.fitness.health import why_unfit
from pgregent.core.reasons import Reason
from pgregent.core.register_writes import write_register
from pgregent.core.requests import request
from pgregent.core.state import State
from pgregent.core.synchronous.sync_sets import make_sync_set, single_server_set
from pgregent.core.timing import FIRST_BY_NAME, GONE_AFTER, NEWS_WITHIN, SETTLE_TIME
from pgregent.core.types.durable import Stage
from pgregent.core.types.observation import PgState
from pgregent.core.types.register import Register, SyncSet, Term


def plan_bootstrap(state: State) -> None:
    """Create the cluster, or wait for the member that does."""
    register = state.register
    if register is None:
        _claim_register(state)
    elif register.released:
        _exit_after_release(state, register)
    elif state.is_primary and state.dcs.read_at == float("-inf"):
        # An earlier agent made the claim, perhaps long ago: this disk may be an old one.
        state.explain(
            "creating_cluster",
            "reading the DCS to check whether this member still has to create the cluster",
        )
    elif state.is_primary:
        _create(state, register)
    else:
        name = register.primary.name
        state.explain("creating_cluster", f"waiting for {name} to create the cluster")
        peer = state.peer(name)
        silent = state.now - max(peer.heard_at, state.started_at, state.dcs.register_seen_at)
        # Nothing was acknowledged before term 1, so nothing can be lost.
        if silent > GONE_AFTER and state.postgres.state is PgState.ABSENT:
            write_register(state, _claim(state, register.seq))


def _exit_after_release(state: State, register: Register) -> None:
    """Stop this agent and its server, which still ran when the cluster was released to Patroni."""
    state.explain("released", f"{register.why}; this agent exits")
    if state.stopped:
        state.agent.exiting = True
        state.out.append(Exit())
    else:
        request(state, Stop(immediate=True), preempt=True)


def _claim(state: State, seq: int) -> Register:
    why = f"{state.me.name} is creating the cluster"
    return Register(
        seq=seq + 1,
        round=0,
        term=0,
        primary=state.me,
        sync_sets=(),
        electing=False,
        system_id="",
        terms=(),
        why=why,
        plain_slots=True,
    )


def _claim_register(state: State) -> None:
    if (absent_since := state.dcs.absent_since) is None:
        state.explain("dcs_unavailable", f"waiting for the DCS: {state.dcs.error}")
    elif state.postgres.state is PgState.UNKNOWN:
        state.explain("checking_data", "checking the data directory")
    elif holder := _member_with_data(state):
        state.explain(
            "dcs_lost",
            f"the DCS is empty, but {holder} has the cluster's data: waiting for its agent to "
            "restore the DCS keys",
        )
    elif state.postgres.state is not PgState.ABSENT or state.durable.stage is not Stage.NONE:
        state.explain(
            "unknown_data",
            "the data directory is not empty, but the DCS has no such cluster: correct the DCS "
            "or scope, or move the data directory away",
        )
    elif unfit := why_unfit(state):
        state.explain("unfit", f"not creating a cluster: {unfit}")
    elif first := _whose_turn(state, absent_since):
        state.explain("creating_cluster", f"waiting for {first} to create the cluster")
    elif state.settings.is_standby_cluster:
        why = f"{state.me.name} is creating the standby cluster as its leader"
        write_register(state, as_standby_cluster(state, None, why))
    else:
        write_register(state, _claim(state, 0))


def _whose_turn(state: State, absent_since: float) -> str:
    """The member that should create the cluster instead of this one, for a message; empty if this
    member may go ahead. The alphabetically first member gets a head start, so that the first
    primary is predictable."""
    if state.now - state.started_at < SETTLE_TIME:
        return "any member that is still starting"
    if state.now - absent_since >= FIRST_BY_NAME:
        return ""
    names = [name for name, peer in state.peers.items() if peer.record is not None]
    first = min(names, default=state.me.name)
    return first if first < state.me.name else ""


def _member_with_data(state: State) -> str:
    """A member whose copy of the register shows that the cluster exists; empty if none is known."""
    records = (peer.record for peer in state.peers.values())
    return next((r.incarnation.name for r in records if r and r.register and r.register.term), "")


def _why_not_created(holder: str) -> Reason:
    return Reason(
        "dcs_lost",
        f"not creating a cluster: {holder} already has one, and must restore its DCS keys",
    )


def _create(state: State, register: Register) -> None:
    postgres = state.postgres
    match postgres.state:
        case PgState.ABSENT if holder := _member_with_data(state):
            state.why = _why_not_created(holder)
        case PgState.ABSENT:
            state.explain("creating_cluster", "creating the cluster: running initdb")
            request(state, Initdb())
        case PgState.STOPPED if postgres.disk_timeline:
            state.explain("creating_cluster", "creating the cluster: starting PostgreSQL")
            request(
                state,
                Start(postgres.disk_timeline, SyncSet(primary=state.me, k=0, members=()), None),
            )
        case PgState.PRIMARY if not state.process.is_own:
            # An earlier agent started it, and may not have created the roles: start it again.
            request(state, Stop(immediate=False))
        case PgState.PRIMARY if holder := _member_with_data(state):
            state.why = _why_not_created(holder)
        case PgState.PRIMARY if state.now - state.dcs.register_seen_at < NEWS_WITHIN:
            # The DCS may have been emptied, and members that have the cluster be about to say so.
            state.explain(
                "creating_cluster",
                "creating the cluster: waiting in case a member with existing data is starting",
            )
        case PgState.PRIMARY if postgres.system_id and postgres.position is not None:
            _register_new_cluster(state, register, postgres.position.timeline)
        case _:
            state.explain("creating_cluster", "creating the cluster: waiting for PostgreSQL")


def _register_new_cluster(state: State, register: Register, term: int) -> None:
    why = f"{state.me.name} created the cluster"
    state.durable = replace(state.durable, promoted=term)
    first = make_sync_set(state, state.me, ())
    if term > 1:  # The data was restored from a backup.
        first = single_server_set(state, state.me)
    created = replace(
        register,
        seq=register.seq + 1,
        term=term,
        sync_sets=(first,),
        system_id=state.postgres.system_id,
        terms=(Term(term=term, primary=state.me, parent=0, start=0, why=why, at=state.epoch),),
        why=why,
    )
    write_register(state, created)

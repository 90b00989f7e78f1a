"""A standby cluster: its members follow another cluster, and one of them, its leader, streams from
there.

Nobody writes here, and no commit waits for these members. So any of them may become the leader at
once when the last one is gone, by one write of the register, which has neither a term nor rules.

When the operator promotes the cluster, its leader becomes the primary of a new term. The other
cluster may have had some terms that nobody here has heard of, so the new term skips their numbers:
two servers must never write one timeline. When a cluster is demoted, its primary first shuts down
in good order, and leads from then on.
"""

from dataclasses import replace

from pgregent.core.amnesia import BURNED_TERMS
from pgregent.core.durability import make_rule
from pgregent.core.effects import (
    Checkpoint,
    Clone,
    Follow,
    PostgresEffect,
    Rewind,
    Seal,
    Start,
    Stop,
)
from pgregent.core.relay import relay_named
from pgregent.core.restart import plan_restart
from pgregent.core.slots import look_after_slots
from pgregent.core.standby import (
    START_ATTEMPTS,
    STUCK_RESTART,
    disown_if_promoted_by_hand,
    is_outgrown,
)
from pgregent.core.standby_leader import following, logs_of, replace_leader
from pgregent.core.state import Leaving, Restarting, State
from pgregent.core.switchover import (
    HANDOVER_LIMIT,
    dcs_is_away,
    end_switchover,
    stop_to_hand_over,
)
from pgregent.core.types import NOBODY, Incarnation, PgState, Register, Stage, Term, Vote
from pgregent.core.work import address, do, remake, write

REMOTE = Incarnation("the other cluster", "remote")
"""The other cluster's server, whose address is in the dynamic configuration."""
GONE = -1
"""See core.types.Postgres.left_at."""
SETTINGS_KNOWN = 3.0
"""Seconds after its start, or after the last change of the register, in which a leader waits for
the newest dynamic configuration before it promotes the cluster."""
NOBODY_TO_FOLLOW = (
    "the dynamic configuration has no section standby_cluster: set it again (`pgregent "
    "edit-config`), or let this cluster write (`pgregent promote-cluster`)"
)


def plan_standby_cluster(state: State, register: Register) -> None:
    """Follow the other cluster, or the member that does."""
    state.down, state.suspicion = False, None
    state.demoting = state.holding = False
    # What came from another standby before, `left_at` tells from the other cluster's log.
    state.durable = replace(state.durable, relayed=NOBODY, relayed_in=0)
    disown_if_promoted_by_hand(state, register)
    if state.switchover is not None:
        _pass_lead(state, register, state.switchover.candidate)
    if not state.leads:
        replace_leader(state, register)
    elif state.settings.promotes and state.leaving is Leaving.NO:
        if _promotes(state, register):
            return
    elif register.primary != state.me or not register.system_id:
        _sign(state, register)
    state.server.vote = None
    if state.restarting is not Restarting.NO and plan_restart(state, register):
        return
    if state.hands_off and state.postgres.state in (PgState.STOPPED, PgState.ABSENT):
        state.why = "the cluster is paused: its PostgreSQL stays as it is until a restart or resume"
        return
    _run(state, register)


def _pass_lead(state: State, register: Register, candidate: str) -> None:
    """Have another member lead, as the operator asks: the candidate, or the one whose log goes
    furthest."""
    logs = logs_of(state)
    logs.pop(state.me.name, None)
    heir = candidate or max(sorted(logs), key=lambda n: logs[n], default="")
    record = state.told_lately(heir) if heir in logs else None
    if not state.leads:
        end_switchover(state, "")
    elif why := dcs_is_away(state):
        end_switchover(state, why)
    elif record is None:
        end_switchover(state, "its candidate cannot lead any more")
    else:
        why = f"{state.me.name} hands over to {heir} (switchover)"
        write(state, replace(register, seq=register.seq + 1, primary=record.incarnation, why=why))


def _sign(state: State, register: Register) -> None:
    """Put this leader's new identity, and the system identifier of its data, into the register."""
    system_id = register.system_id or state.postgres.system_id
    signed = replace(register, primary=state.me, system_id=system_id)
    if signed != register:
        write(state, replace(signed, seq=register.seq + 1))


# --- its server ----------------------------------------------------------------------------------


def _run(state: State, register: Register) -> None:
    """Keep the server running as a standby of the other cluster, or of the leader."""
    postgres = state.postgres
    starts = postgres.state is PgState.STARTING
    if (starts or postgres.state is PgState.STANDBY) and _stops_to_be_replaced(state, register):
        return
    match postgres.state:
        case PgState.PRIMARY:
            state.why = "a standby cluster has no primary"
            do(state, Stop(immediate=True), preempt=True)
        case PgState.STANDBY:
            _follow(state, register)
        case PgState.ABSENT:
            _clone(state, register, "it has no data")
        case PgState.STOPPED | PgState.STARTING if _waits_for_an_earlier_leader(state, register):
            state.why = "its PostgreSQL waits for WAL of an earlier leader: restarting it"
            do(state, Stop(immediate=False), preempt=isinstance(state.pg, Start))
        case PgState.STOPPED:
            _start(state, register)
        case PgState.STARTING:
            state.why = "waiting for its PostgreSQL to finish recovery"
        case PgState.UNKNOWN:
            state.why = "waiting for its PostgreSQL to answer"
            if _is_silent(state):
                do(state, Stop(immediate=True))


def _waits_for_an_earlier_leader(state: State, register: Register) -> bool:
    """Whether its server, which lets nobody in yet, streams from a member that neither leads nor is
    the one that the operator names. That member may lack the WAL with which the server would open.
    """
    source, told_at = _source(state, register), state.server.told_at
    starts = isinstance(state.pg, Start) or state.postgres.state is PgState.STARTING
    lately = state.now - state.seq_seen_at < STUCK_RESTART
    if source is None or not starts or lately or state.settings.paused or not told_at[0]:
        return False
    return told_at not in (address(state, source), address(state, register.primary))


def _is_silent(state: State) -> bool:
    """Whether its server has had the time of a start to answer, and has not."""
    since = max(state.postgres.answered_at, state.attentive_since)
    return state.now - since > state.settings.primary_start_timeout and state.pg is None


def _stops_to_be_replaced(state: State, register: Register) -> bool:
    """Stop a server whose data directory has to be replaced; False if it can stay, or has to serve
    until there is a server to stream from afterwards."""
    postgres, stage = state.postgres, state.durable.stage
    left_at = postgres.left_at
    if postgres.state is PgState.STARTING and stage is Stage.REWOUND and _is_silent(state):
        left_at = GONE
    if state.settings.paused or not (stage is Stage.CLONE or state.reinitializing or left_at):
        return False
    because = "its data directory has to be cloned"
    if left_at > 0:
        because = "its log is not a beginning of the other cluster's"
    if stage is not Stage.CLONE and _ready_source(state, register, because) is None:
        return False
    state.left_at, state.why = left_at, f"{because}: stopping"
    do(state, Stop(immediate=False), preempt=isinstance(state.pg, Start))
    return True


def _source(state: State, register: Register) -> Incarnation | None:
    """Whom this member's server streams from; None: its configuration names no cluster."""
    if state.leads:
        return REMOTE if state.settings.follows else None
    relay = relay_named(state, register)
    if relay is None or state.copies_leader:
        return register.primary
    if state.heard_lately(relay.incarnation.name) is None or relay.leaving:
        return register.primary
    stays = state.server.upstream == relay.incarnation and state.postgres.streaming
    return relay.incarnation if relay.streaming or stays else register.primary


def _follow(state: State, register: Register) -> None:
    postgres, server = state.postgres, state.server
    source = _source(state, register)
    if is_outgrown(state):
        state.why = "its parameters are lower than its primary's, so replay has paused: restarting"
        do(state, Stop(immediate=False))
    elif source is None:
        state.why = NOBODY_TO_FOLLOW
    elif (server.upstream, server.told_at) != (source, address(state, source)):
        state.why = f"turning to {source.name}"
        do(state, Follow(source, 0, state.me.name), preempt=isinstance(state.pg, Checkpoint))
    else:
        state.why = f"streaming from {source.name}"
        if not postgres.streaming:
            state.why = f"waiting to stream from {source.name}"
        look_after_slots(state)


def _start(state: State, register: Register) -> None:
    source = _source(state, register)
    if state.pg is not None or (state.postgres.disk_timeline == 0 and not state.reinitializing):
        state.why = state.why if state.pg else "looking at its data directory (pg_controldata)"
    elif state.reinitializing:
        _clone(state, register, "the operator asks for it")
    elif state.durable.stage not in (Stage.NONE, Stage.REWOUND) or state.left_at < 0:
        _clone(state, register, "its data directory cannot be used")
    elif state.start_failures >= START_ATTEMPTS and not state.clone_unproven:
        _clone(state, register, "its data directory does not start")
    elif state.left_at:
        _rewind(state, register, "its log has diverged")
    else:
        name = "nobody" if source is None else source.name
        state.why = f"starting as a standby of {name}"
        do(state, Start(0, None, source, called=state.me.name))


def _rewind(state: State, register: Register, because: str) -> None:
    if not state.settings.use_pg_rewind:
        _clone(state, register, because)
    elif _ready_source(state, register, because) is not None:
        _replace_data(state, Rewind(REMOTE, 0, state.left_at), Stage.REWIND, because)


def _clone(state: State, register: Register, because: str) -> None:
    if (source := _ready_source(state, register, because)) is not None:
        clone = Clone(source, 0, basebackup=state.copies_leader)
        _replace_data(state, clone, Stage.CLONE, because)


def _ready_source(state: State, register: Register, because: str) -> Incarnation | None:
    """Whom this member will stream from with its new data, once that server runs: a leader that
    comes back with a clone may lack WAL that a member needs which was rewound before."""
    source = _source(state, register)
    if source is None:
        state.why = NOBODY_TO_FOLLOW
    elif source != REMOTE:
        record = state.heard_lately(source.name)
        if record is None or record.state is not PgState.STANDBY:
            state.why = f"{because}: waiting to stream from {source.name}"
            return None
    return source


def _replace_data(state: State, effect: PostgresEffect, stage: Stage, because: str) -> None:
    before = state.durable
    state.why = f"{because}: {stage.value}"
    state.durable = remake(before, stage)
    if not do(state, effect):
        state.durable = before
        return
    state.reinitializing, state.left_at = False, 0
    state.announce("rejoin", state.why, how=stage.value)


# --- promotion and demotion of the whole cluster -------------------------------------------------


def _promotes(state: State, register: Register) -> bool:
    """Make this leader the primary of a new term; False while it first has to follow on."""
    if state.postgres.state is not PgState.STANDBY or state.durable.stage is not Stage.NONE:
        return False
    if state.now - max(state.seq_seen_at, state.started_at) < SETTINGS_KNOWN:
        return False
    state.why = "looking where its log ends before it is promoted"
    vote = state.server.vote
    if vote is None or vote.round != register.round or not state.server.archive_read:
        do(state, Seal(register.round, read_archive=True))
        return True
    logs = {name: log[:2] for name, log in logs_of(state).items()}
    end = (vote.position.timeline, vote.position.lsn)
    furthest = max(sorted(logs), key=lambda n: logs[n], default=state.me.name)
    record = state.peer(furthest).record if furthest != state.me.name else None
    if record is not None and (state.me.name not in logs or logs[furthest] > end):
        why = f"{furthest} has more WAL, and leads the standby cluster"
        heir = record.incarnation
        write(state, replace(register, seq=register.seq + 1, primary=heir, why=why))
    else:
        write(
            state, _promoted(state, register, vote, max((n for n, _ in logs.values()), default=0))
        )
    return True


def _promoted(state: State, register: Register, vote: Vote, newest: int) -> Register:
    """The register with this leader as the primary of a term that the other cluster never had."""
    why = f"the standby cluster is promoted, and {state.me.name} led it"
    newest = max(vote.position.timeline, vote.newest_history, newest)
    if newest == register.last_term:
        # That timeline is this site's own. Another site may have been promoted from it, unseen.
        term = newest + 1 + 2 * BURNED_TERMS
    else:
        term = max(newest + 1 + BURNED_TERMS, register.last_term + 1)
    parent = vote.position
    entry = Term(term, state.me, parent.timeline, parent.lsn, why, state.epoch)
    return Register(
        seq=register.seq + 1,
        round=register.round + 1,
        term=term,
        primary=state.me,
        rules=(make_rule(state, state.me, ()),),
        electing=False,
        system_id=register.system_id,
        terms=(entry,),
        why=why,
        plain_slots=register.plain_slots,
    )


def plan_demotion(state: State, register: Register) -> bool:
    """Shut this primary down in good order, and make the cluster a standby cluster that it leads.
    False while the member goes on as usual."""
    postgres = state.postgres
    wanted = state.settings.follows and not state.settings.paused
    if wanted and not register.electing and _has_not_served(state):
        why = f"{state.me.name} did not take writes again, and leads a standby cluster"
        write(state, following(state, register, why))
        return True
    if not wanted or register.electing or state.durable.promoted != register.term:
        state.demoting = state.holding = False
        return False
    match postgres.state:
        case PgState.PRIMARY if not dcs_is_away(state):
            if not state.demoting:
                state.demoting, state.checkpointed = True, False
            stop_to_hand_over(state, "becoming a standby cluster")
            return True
        case PgState.UNKNOWN if isinstance(state.pg, Checkpoint | Stop):
            return True
        case PgState.STOPPED if state.demoting and state.now - state.exited_at < HANDOVER_LIMIT:
            if postgres.clean and postgres.disk_timeline == register.term:
                end = f"{postgres.checkpoint_lsn >> 32:X}/{postgres.checkpoint_lsn & 0xFFFFFFFF:X}"
                why = f"{state.me.name} was shut down at {end} and leads a standby cluster"
                write(state, following(state, register, why))
            return not postgres.disk_timeline or postgres.clean
        case _:
            state.demoting = state.holding = False
            return False


def _has_not_served(state: State) -> bool:
    """Whether this agent has found the last primary stopped, so that it need not take writes again:
    a site that was lost comes back as a standby cluster."""
    register, postgres = state.register, state.postgres
    if register is None or state.durable.promoted != register.term or state.has_served:
        return False
    idle = postgres.state is PgState.STOPPED and state.pg is None and not state.demoting
    known = postgres.disk_timeline > 0 and state.durable.stage is Stage.NONE
    return idle and known and not dcs_is_away(state)

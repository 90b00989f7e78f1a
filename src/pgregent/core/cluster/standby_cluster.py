"""A standby cluster: its members follow another cluster, and one of them, its leader, streams from
there.

Nobody writes here, and no commit waits for these members. So a failed leader is replaced without an
election: the candidate with the most WAL takes over by one write of the register, which has neither
a term nor sync sets.

When the operator promotes the cluster, its leader becomes the primary of a new term. The upstream
cluster may have had some terms that nobody here has heard of, so the new term skips their numbers:
two servers must never write one timeline. When a cluster is demoted, its primary first shuts down
cleanly, and leads from then on.

Changes: durable, operations, role, server.
"""

from dataclasses import replace

from pgregent.core.effects import Seal, Stop
from pgregent.core.events import Switchover
from pgregent.core.failover.standby_leader import (
    as_standby_cluster,
    leader_candidates,
    replace_leader,
)
from pgregent.core.fitness.scripts import ensure_before_stop
from pgregent.core.operations.handover import ensure_checkpointed, is_requested, stop_to_hand_over
from pgregent.core.operations.reinitialize import plan_reinitialize
from pgregent.core.operations.restart import plan_restart
from pgregent.core.operations.switchover import end_switchover
from pgregent.core.reasons import CANDIDATE_LOST, Reason
from pgregent.core.register_writes import write_register
from pgregent.core.remaining_sessions import ensure_sessions_ended
from pgregent.core.requests import request, why_dcs_unavailable
from pgregent.core.standby.plan import run_standby
from pgregent.core.standby.when_to_clone import reclone_if_promoted_manually
from pgregent.core.state import State
from pgregent.core.state.operations import Shutdown
from pgregent.core.state.roles import Standby
from pgregent.core.synchronous.sync_sets import single_server_set
from pgregent.core.timing import DCS_FRESH, STEP_TIMEOUT
from pgregent.core.types.durable import Stage
from pgregent.core.types.observation import PgState
from pgregent.core.types.record import Vote
from pgregent.core.types.register import NOBODY, Demotion, Promotion, Register, Term
from pgregent.core.wal import skipped_timelines

STAYS_STOPPED = Reason(
    "paused",
    "the cluster is paused: PostgreSQL stays stopped until `pgregent restart` or `pgregent resume`",
)
LACKS_LAST_COMMIT = Reason(
    "lacks_last_commit",
    "this member lacks the first site's last commits, so the switch waits for a member that has "
    "them: start the other members",
)


def plan_standby_cluster(state: State, role: Standby, register: Register) -> None:
    """Decide the next step of a standby cluster's member. The leader follows the upstream cluster,
    and the other members follow the leader."""
    role.suspicion = state.operations.demotion = None
    if (state.durable.cascaded_from, state.durable.cascaded_in_term) != (NOBODY, 0):
        # The comparison with the upstream cluster verifies WAL from a cascading upstream.
        state.durable = replace(state.durable, cascaded_from=NOBODY, cascaded_in_term=0)
    reclone_if_promoted_manually(state, register)
    if state.operations.switchover is not None:
        _switch_leader(state, register, state.operations.switchover.request)
    if not state.is_standby_leader:
        replace_leader(state, role, register)
    elif state.settings.promotes and state.operations.leaving is None:
        if _try_promote(state, register):
            return
    elif register.primary != state.me or not register.system_id:
        _update_leader_identity(state, register)
    state.server.vote = None
    if state.operations.restart is not None and plan_restart(state, state.operations.restart):
        return
    if plan_reinitialize(state, register):
        return
    if state.stays_stopped and state.stopped:
        state.why = STAYS_STOPPED
        return
    run_standby(state, role, register)


def _switch_leader(state: State, register: Register, asked: Switchover) -> None:
    """Carry out a switchover in a standby cluster. Among the members that the request allows, the
    one with the most WAL becomes the leader, which streams from the upstream cluster."""
    ends = leader_candidates(state)
    able = (n for n in sorted(ends) if n != state.me.name and is_requested(state, asked, n))
    target = max(able, key=lambda n: ends[n], default="")
    record = state.recent_record_or_dcs(target) if target in ends else None
    if not state.is_standby_leader:
        end_switchover(state, "")
    elif why := why_dcs_unavailable(state):
        end_switchover(state, why)
    elif record is None:
        end_switchover(state, CANDIDATE_LOST)
    else:
        why = f"switchover from {state.me.name} to {target}"
        leader = record.incarnation
        write_register(state, replace(register, seq=register.seq + 1, primary=leader, why=why))


def _update_leader_identity(state: State, register: Register) -> None:
    """Write this leader's new incarnation and system identifier into the register."""
    system_id = register.system_id or state.postgres.system_id
    signed = replace(register, primary=state.me, system_id=system_id)
    if signed != register:
        write_register(state, replace(signed, seq=register.seq + 1))


def _try_promote(state: State, register: Register) -> bool:
    """Take the next step in promoting a standby cluster: make its leader, this member, the primary,
    or pass the leadership to a member with more WAL or logical slots. Returns False if the
    promotion cannot begin yet."""
    if state.postgres.state is not PgState.STANDBY or state.durable.stage is not Stage.NONE:
        return False
    if state.now - max(state.dcs.seq_seen_at, state.started_at) < DCS_FRESH:
        return False  # A newer dynamic configuration may be about to arrive.
    state.explain("promoting", "finding the end of WAL before the promotion")
    vote = state.server.vote
    if vote is None or vote.round != register.round or not state.server.archive_read:
        request(state, Seal(register.round, read_archive=True))
        return True
    # Among members with the same end of WAL, prefer one that has the logical slots.
    ends = {name: (*rank[:2], rank[2] > 0) for name, rank in leader_candidates(state).items()}
    end = (vote.position.timeline, vote.position.lsn, state.priority > 0)
    furthest = max(sorted(ends), key=lambda n: ends[n], default=state.me.name)
    record = state.peer(furthest).record if furthest != state.me.name else None
    if record is not None and (state.me.name not in ends or ends[furthest] > end):
        why = (
            f"{furthest} has more WAL or logical slots, and becomes the leader of the standby "
            "cluster"
        )
        target = record.incarnation
        write_register(state, replace(register, seq=register.seq + 1, primary=target, why=why))
    elif vote.position.lsn < state.settings.promotion_lsn:
        state.why = LACKS_LAST_COMMIT
    else:
        newest = max((wal_end[0] for wal_end in ends.values()), default=0)
        write_register(state, _with_promotion(state, register, vote, newest))
    return True


def _with_promotion(state: State, register: Register, vote: Vote, newest: int) -> Register:
    """The register with this leader as the primary, in a term the upstream cluster never had."""
    why = f"the standby cluster was promoted, with its leader {state.me.name} as the primary"
    newest = max(vote.position.timeline, vote.newest_history, newest)
    if newest == register.last_term:
        # That timeline is this cluster's own. Another one may have been promoted from it, unseen.
        term = newest + 1 + skipped_timelines.AFTER_PROMOTION_FROM_OWN_TIMELINE
    else:
        term = max(newest + 1 + skipped_timelines.AFTER_PROMOTION, register.last_term + 1)
    if (notice := state.second_site.notice) is not None:
        # A replaced cluster is reopened, and has not followed its successor's timelines.
        term = max(term, notice.term + skipped_timelines.AFTER_PROMOTION)
    parent = vote.position
    entry = Term(
        term=term,
        primary=state.me,
        parent=parent.timeline,
        start=parent.lsn,
        why=why,
        at=state.epoch,
    )
    declared = register.promotion or Promotion()
    return Register(
        seq=register.seq + 1,
        round=register.round + 1,
        term=term,
        primary=state.me,
        sync_sets=(single_server_set(state, state.me),),
        electing=False,
        system_id=register.system_id,
        terms=(entry,),
        why=why,
        plain_slots=register.plain_slots,
        newest_server_version=register.newest_server_version,
        promotion=replace(
            declared, system_id=register.system_id, parent=parent.timeline, term=term
        ),
    )


def plan_demotion(state: State, register: Register) -> bool:
    """If the configuration asks for a standby cluster, shut this primary down cleanly and make it
    that cluster's leader. Returns False if the member should continue its normal work instead."""
    postgres = state.postgres
    wanted = state.settings.is_standby_cluster and not state.settings.paused
    if wanted and not register.electing and _has_not_served(state):
        _demote_idle_primary(state, register)
        return True
    if not wanted or register.electing or state.durable.promoted != register.term:
        state.operations.demotion = None
        return False
    match postgres.state:
        case PgState.PRIMARY if not why_dcs_unavailable(state):
            state.operations.demotion = state.operations.demotion or Shutdown(since=state.now)
            doing = Reason("demoting", "demoting to a standby cluster")
            checkpointed = ensure_checkpointed(state, state.operations.demotion, doing)
            if is_ready := checkpointed and ensure_before_stop(state):
                stop_to_hand_over(state, state.operations.demotion, doing)
            return is_ready
        case PgState.UNKNOWN if isinstance(state.running_effect, Stop):
            return True
        case PgState.UNKNOWN if state.server.checkpoint is not None:
            return False
        case PgState.STOPPED if (
            state.operations.demotion and state.now - state.process.exited_at < STEP_TIMEOUT
        ):
            if postgres.clean and postgres.disk_timeline == register.term:
                end = f"{postgres.checkpoint_lsn >> 32:X}/{postgres.checkpoint_lsn & 0xFFFFFFFF:X}"
                why = (
                    f"the cluster was demoted to a standby cluster; its leader {state.me.name} "
                    f"was shut down at {end}"
                )
                write_register(state, _demoted(state, register, why, postgres.checkpoint_lsn))
            return not postgres.disk_timeline or postgres.clean
        case _:
            state.operations.demotion = None
            return False


def demote_if_closed(state: State, register: Register) -> None:
    """Demote a replaced cluster without opening it again, if the configuration asks for that. Its
    primary may be an elected standby that was never promoted."""
    wanted = state.settings.is_standby_cluster and not state.settings.paused
    is_idle = state.running_effect is None and state.postgres.state is not PgState.PRIMARY
    may_write = not state.in_election and not why_dcs_unavailable(state)
    if wanted and state.second_site.is_closed and is_idle and may_write:
        state.operations.demotion = None
        _demote_idle_primary(state, register)


def _demote_idle_primary(state: State, register: Register) -> None:
    if not ensure_sessions_ended(state):
        state.explain("demoting", "demoting to a standby cluster: ending remaining sessions")
        return
    why = (
        f"the cluster was demoted to a standby cluster; {state.me.name} stays read-only and "
        "is its leader"
    )
    write_register(state, _demoted(state, register, why, 0))


def _demoted(state: State, register: Register, why: str, checkpoint_lsn: int) -> Register:
    end = Demotion(primary=state.me, timeline=register.term, checkpoint_lsn=checkpoint_lsn)
    return replace(as_standby_cluster(state, register, why), demotion=end)


def _has_not_served(state: State) -> bool:
    """Whether this primary is stopped, and has not served since its agent started. It can then be
    demoted without accepting writes again, as when a failed cluster returns as a standby
    cluster."""
    register = state.register
    postgres = state.postgres
    if register is None or state.durable.promoted != register.term or state.process.has_served:
        return False
    idle = (
        postgres.state is PgState.STOPPED
        and isinstance(state.running_effect, Stop | None)
        and not state.operations.demotion
    )
    known = postgres.disk_timeline > 0 and state.durable.stage is Stage.NONE
    return idle and known and not why_dcs_unavailable(state)

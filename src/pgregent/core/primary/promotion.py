"""The elected member promotes its server.

Changes: durable, role.
"""

from dataclasses import replace

from pgregent.core.effects import Promote
from pgregent.core.failover.election import cannot_be_promoted
from pgregent.core.failover.slot_preference import sent_by_earlier_primaries
from pgregent.core.failover.subscriptions import missing_wal
from pgregent.core.failover.voting import end_catching_up
from pgregent.core.fencing.lease import has_lease
from pgregent.core.fitness.scripts import ensure_pre_promote, pre_promote_failure
from pgregent.core.primary.giving_way import others_could_take_over, request_failover
from pgregent.core.primary.restart import resume_as_primary
from pgregent.core.replication.cascading import ensure_timeline_verified
from pgregent.core.requests import request
from pgregent.core.state import State
from pgregent.core.state.roles import Primary
from pgregent.core.timing import SETTLE_TIME
from pgregent.core.types.durable import Stage
from pgregent.core.types.register import Register
from pgregent.core.wal.high_water import reset_if_wal_lost
from pgregent.core.wal.timelines import loss_accepted_after


def promote(state: State, role: Primary, register: Register) -> None:
    end_catching_up(state, register)
    postgres = state.postgres
    role.requests_failover = False
    if postgres.position is None:
        state.explain("promoting", "finding the end of WAL before the promotion")
        return
    if not ensure_timeline_verified(state, register, state.me):
        return
    durable = state.durable
    if durable.stage is not Stage.NONE:
        state.explain(
            "requesting_failover", "the data directory is unusable: requesting a failover"
        )
        request_failover(state, role, register)
        return
    if _may_be_promoted(state, register):
        state.explain("promoting", "checking whether the interrupted promotion has completed")
        return
    if reset_if_wal_lost(state, postgres.position):
        state.explain("lost_wal", "this member has lost WAL, so it can no longer be the primary")
        return
    if max(postgres.position.timeline, postgres.newest_history) >= register.term:
        if durable.promoted == register.term:
            resume_as_primary(state, role, register)
            return
        state.explain(
            "requesting_failover",
            f"the promotion to term {register.term} was interrupted: a new election is needed",
        )
        request_failover(state, role, register)
        return
    if postgres.replay_paused:
        state.explain(
            "requesting_failover",
            "cannot promote while WAL replay is paused: requesting a failover",
        )
        request_failover(state, role, register)
        return
    if cannot_be_promoted(state) and others_could_take_over(state, register, state.me):
        state.explain("requesting_failover", "the promotion failed: requesting a failover")
        request_failover(state, role, register)
        return
    if failure := pre_promote_failure(state):
        state.explain("requesting_failover", failure)
        request_failover(state, role, register)
        return
    if not has_lease(state):
        state.explain("promoting", "elected as the new primary: confirming the election in the DCS")
        return
    if not ensure_pre_promote(state, register):
        return
    if durable.promoting != register.term:
        state.durable = replace(durable, promoting=register.term)
    state.explain("promoting", f"elected as the primary of term {register.term}: promoting")
    standbys = tuple(member.name for member in register.sync_set.members)
    timeline = postgres.position.timeline
    sent = sent_by_earlier_primaries(state, timeline)
    effect = Promote(
        term=register.term,
        standbys=standbys,
        sent_lsn=sent,
        accepts_loss=loss_accepted_after(register, timeline),
        logical_slots=state.needed_slots,
        missing_wal=missing_wal(state, register),
    )
    request(state, effect)


def _may_be_promoted(state: State, register: Register) -> bool:
    """Whether this server's promotion may have succeeded although the agent has no confirmation.
    The evidence is that a standby has received WAL of the new timeline from this server."""
    asked = isinstance(state.running_effect, Promote)
    lately = state.now - state.process.promotion_failed_at < SETTLE_TIME
    known = state.wal.high_water.get(state.me.id)
    return (asked or lately) and known is not None and known.timeline >= register.term

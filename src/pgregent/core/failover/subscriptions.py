"""Lets a standby fetch all WAL of a crashed primary that subscribes to another server.

When the postmaster dies, PostgreSQL ends the commits' waits for the standbys. A client is then
disconnected, but a subscription's worker goes on, and confirms its rows to the publisher, which
never sends them again. So such a primary offers its WAL, and votes from its disk as an asynchronous
one does. The election waits a limited time for that vote, and the winner fetches the WAL first.

If the whole host dies or is cut off, no election waits. A worker whose commits wait for the
standbys has then confirmed nothing that they lack, but others have, such as pglogical's. So each
promotion is told what WAL may be missing, and server/subscriptions/gaps.py reports the rest.

Changes: role.
"""

from collections.abc import Mapping

from pgregent.core.quorum import satisfies_all
from pgregent.core.reasons import Reason
from pgregent.core.state import State
from pgregent.core.state.roles import Primary
from pgregent.core.timing import CATCH_UP_LIMIT, STEP_TIMEOUT
from pgregent.core.types.durable import Stage
from pgregent.core.types.missing_wal import MissingWal
from pgregent.core.types.observation import PgState
from pgregent.core.types.record import Vote
from pgregent.core.types.register import NOBODY, Incarnation, Register
from pgregent.core.wal.timelines import loss_accepted_after


def note_subscriptions(state: State) -> None:
    """Record what the latest observation shows. A worker counts for the rest of the term, because
    one that restarts may not be seen before the crash."""
    if isinstance(state.role, Primary) and state.postgres.state is PgState.PRIMARY:
        state.role.has_run_subscriptions |= state.postgres.runs_subscriptions
        state.role.has_crashed_as_subscriber = False


def note_crash(state: State) -> None:
    """Record that the server has exited unasked. Call this while its last observation stands."""
    if isinstance(state.role, Primary) and state.postgres.state is not PgState.STOPPED:
        state.role.has_crashed_as_subscriber = state.role.has_run_subscriptions


def offers_wal(state: State) -> bool:
    """Whether this is a primary that has crashed as a subscriber, and still has its WAL."""
    if not (isinstance(state.role, Primary) and state.role.has_crashed_as_subscriber):
        return False
    storage = state.postgres.storage
    has_wal = state.durable.stage is Stage.NONE and (storage is None or storage.has_wal)
    is_down = state.postgres.state not in (PgState.PRIMARY, PgState.ABSENT)
    return is_down and has_wal


def is_sending_wal(state: State) -> bool:
    """Whether a candidate may be fetching this member's offered WAL, which a start would end."""
    is_in_time = state.now - state.dcs.register_seen_at < CATCH_UP_LIMIT
    has_candidate = any(r.vote is not None and r.vote.eligible for r in state.recent_records())
    return offers_wal(state) and is_in_time and has_candidate


def is_wal_offered(state: State, register: Register) -> bool:
    """Whether the old primary, which may be this member, offers its WAL, and can send it."""
    primary = register.primary
    record = state.heartbeats.published if state.is_primary else state.recent_record(primary.name)
    if record is None or record.incarnation != primary:
        return False
    return record.offers_wal and not record.stalled


def why_wait_for_offered_wal(
    state: State, register: Register, cast: Mapping[Incarnation, Vote]
) -> Reason | None:
    """Why an election with the votes `cast` has to wait because of the old primary's offer.

    That primary's vote would be enough for the election. But its WAL has not been through recovery,
    and may be damaged, so the votes of the synchronous standbys are awaited as without it.
    """
    primary = register.primary
    is_late = state.now - state.dcs.register_seen_at >= STEP_TIMEOUT
    if is_late or register.sync_set.asynchronous or not is_wal_offered(state, register):
        return None
    if primary not in cast:
        return Reason(
            "waiting_for_old_primary",
            f"waiting for the vote of {primary.name}, which may have rows of a subscription that "
            "no standby has",
        )
    ends = {member: vote.position for member, vote in cast.items() if member != primary}
    if satisfies_all(register, ends):
        return None
    return Reason("waiting_for_votes", "election is waiting for the votes of further standbys")


def missing_wal(state: State, register: Register) -> MissingWal:
    """What this member, which is about to be promoted, may lack of the earlier primaries' WAL. Only
    the register can rule a loss out, because a winner need not have heard every vote."""
    own = next((term for term in register.terms if term.term == register.term), None)
    if own is None or not own.parent:
        return MissingWal.NONE
    timeline = own.parent
    promotion = register.promotion
    if promotion is not None and promotion.term > timeline:
        is_planned_switch = state.settings.promotion_lsn > 0
        return MissingWal.NONE if is_planned_switch else MissingWal.ANY
    # Another member that was elected meanwhile may have served on a timeline of its own.
    heirs = {term.primary for term in register.terms if term.term > timeline}
    if (own.has_all_wal or own.switchover_from) and heirs <= {state.me, NOBODY}:
        return MissingWal.NONE
    was_asynchronous = any(sync_set.asynchronous for sync_set in register.sync_sets)
    offered = (peer.offered_term or 0 for peer in state.peers.values())
    has_missed_offer = any(term >= timeline for term in offered)
    if was_asynchronous or has_missed_offer or loss_accepted_after(register, timeline):
        return MissingWal.ANY
    return MissingWal.UNAWAITED

"""Early votes: after a crash of the primary, members stop receiving its WAL (seal) and vote at
once, without first writing an election to the register. That saves one write to the DCS.

An early vote counts only for the write that replaces the current version of the register, and the
voter stays sealed until it has seen a later version. So a single write elects the winner, and any
other write voids all early votes (tests/core/models/election.py). If there is no winner in time, an
ordinary election begins. If the primary has not failed after all, a voter writes a new version with
the same content.

A healthy primary would have no chance to cancel such an election, so mere silence never leads to
early votes. An asynchronous primary is replaced this way only if it votes too, because the DCS
keeps renewing its lease.

Changes: dcs, durable.
"""

from dataclasses import replace

from pgregent.core.failover.voting import elect_winner, seal_and_vote
from pgregent.core.quorum import satisfies_all, wal_ends
from pgregent.core.register_writes import write_register
from pgregent.core.requests import why_dcs_unavailable
from pgregent.core.state import State
from pgregent.core.timing import EARLY_VOTES_LAST
from pgregent.core.types.observation import PgState
from pgregent.core.types.record import Record, early_round
from pgregent.core.types.register import Register


def expects_early_votes(state: State, register: Register) -> bool:
    """Whether the primary has just crashed, and enough members can vote at once (early) to replace
    it without first writing an election to the register."""
    own = state.heartbeats.published
    primary = own if state.is_primary else state.last_record(register.primary.name)
    if primary is None or primary.incarnation != register.primary or not primary.allows_early_votes:
        return False
    if state.now - _crashed_at(state, primary) >= EARLY_VOTES_LAST or register.pending_upgrade:
        return False
    able = [r for r in (own, *state.recent_records()) if r and _can_vote_early(register, r)]
    has_candidate = any(r.eligible and r.state is PgState.STANDBY for r in able)
    return has_candidate and satisfies_all(register, wal_ends(able))


def _crashed_at(state: State, primary: Record) -> float:
    """When the primary's server or host was found to have ended; -inf without such evidence."""
    if state.is_primary:
        return state.process.exited_at if _has_stopped(primary) else float("-inf")
    peer = state.peer(primary.incarnation.name)
    if peer.closed:
        return peer.closed_at if peer.is_down else float("-inf")
    return min(peer.not_primary_since, peer.heard_at) if _has_stopped(primary) else float("-inf")


def _has_stopped(primary: Record) -> bool:
    return primary.requests_failover and primary.state is PgState.STOPPED


def _can_vote_early(register: Register, record: Record) -> bool:
    if not (record.allows_early_votes and record.dcs_ok) or record.dcs_lost:
        return False
    if record.leaving and not has_voted_early(record, register):
        return False
    if record.incarnation == register.primary:
        return (register.sync_set.asynchronous or record.offers_wal) and _has_stopped(record)
    return record.state is PgState.STANDBY


def begin_early_vote(state: State, register: Register) -> None:
    """Commit this member to taking no more WAL from the primary (seal), so that it can vote before
    the register shows an election. Only a new register lifts the seal, so the DCS must be
    available."""
    own = state.heartbeats.published
    if state.votes_early or own is None or not _can_vote_early(register, own):
        return
    if own.state is state.postgres.state and not why_dcs_unavailable(state):
        state.durable = replace(state.durable, sealed_seq=register.seq)
        state.dcs.register_seen_at = state.now
        state.announce("election", f"voting to replace primary {register.primary.name}")


def vote_early(state: State, register: Register, why: str) -> None:
    """Vote although the register shows no election, and write the winner to the register once there
    are enough votes. `why` describes the evidence of the primary's crash."""
    ballot = replace(register, electing=True, round=early_round(register.seq), why=why)
    seal_and_vote(state, ballot)
    if (elected := elect_winner(state, ballot)) is not None:
        write_register(state, replace(elected, round=register.round + 1))


def withdraw_early_votes(state: State, register: Register) -> None:
    """Cancel the votes that members cast before the register showed an election (early votes), by
    writing a new version of the register. This member may then receive WAL from the primary
    again."""
    state.explain("election", "withdrawing this member's vote, which takes a write to the DCS")
    _void_early_votes(state, register)


def has_voted_early(record: Record, register: Register) -> bool:
    """Whether the sender of `record` has stopped accepting the primary in order to vote. The caller
    must know that `register` shows no election."""
    is_current = record.register is not None and record.register.seq == register.seq
    return record.allows_early_votes and is_current and not record.grant


def release_stranded_voters(state: State, register: Register) -> None:
    """As a healthy primary, free a standby that has stopped streaming to vote, although the
    register shows no election, and has then lost the DCS. Only a new version of the register
    cancels that vote, so the primary writes one."""
    if any(not r.dcs_ok and has_voted_early(r, register) for r in state.recent_records()):
        _void_early_votes(state, register)


def _void_early_votes(state: State, register: Register) -> None:
    write_register(state, replace(register, seq=register.seq + 1))

"""Detects that the primary has failed, and begins an election.

Changes: peers, role.
"""

from pgregent.core.failover.early_votes import (
    begin_early_vote,
    expects_early_votes,
    vote_early,
    withdraw_early_votes,
)
from pgregent.core.failover.election import rank, with_election
from pgregent.core.failover.newer_primary import await_newer_primary
from pgregent.core.failover.paused import note_withheld_failover
from pgregent.core.failover.pre_vote import pre_vote
from pgregent.core.failover.suspicion import suspicion, wants_probe
from pgregent.core.register_writes import write_register
from pgregent.core.requests import probe
from pgregent.core.state import State
from pgregent.core.state.roles import Standby
from pgregent.core.timing import HEARTBEAT
from pgregent.core.types.record import Suspicion
from pgregent.core.types.register import Register


def watch_primary(state: State, role: Standby, register: Register) -> None:
    """As a standby, look for evidence that the primary has failed. After an evident crash, vote at
    once if enough members can. Otherwise, or if those early votes elect nobody, write an election
    to the register once enough members agree that the primary has failed."""
    found = _update_suspicion(state, role, register)
    if found is not None:
        is_early = expects_early_votes(state, register)
        if is_early:
            begin_early_vote(state, register)
        if state.votes_early:
            vote_early(state, register, found.why)
        if is_early:
            return
        if isinstance(holders := pre_vote(state, register, found), frozenset):
            turn = rank(state, holders - {register.primary})
            if state.now - role.suspected_at >= HEARTBEAT * turn:
                write_register(state, with_election(register, found.why))
            return
    if state.votes_early:
        withdraw_early_votes(state, register)


def _update_suspicion(state: State, role: Standby, register: Register) -> Suspicion | None:
    is_excused = state.operations.cluster_stops or awaits_return(state, register)
    if is_excused or state.settings.paused:
        role.suspicion = None
        primary = state.peer(register.primary.name)
        # Afterwards, the primary has the full time to start again.
        primary.not_primary_since = max(primary.not_primary_since, state.now)
        if not is_excused:
            note_withheld_failover(state, role, register)
        return None
    role.withholds_failover = False
    if wants_probe(state, register):
        probe(state, register.primary.name)
    before = role.suspicion
    found = None if await_newer_primary(state, role, register) else suspicion(state, register)
    if found is None:
        role.suspicion = None
        return None
    if before is None or before.term != found.term:
        role.suspected_at = state.now
        state.announce("suspect", found.why)
    if before is None or (before.term, before.has_evidence) != (found.term, found.has_evidence):
        role.suspicion = found
    return found


def awaits_return(state: State, register: Register) -> bool:
    """Whether the primary's last heartbeat has announced a stop from which it comes back. As in any
    restart, the standbys wait for at most `primary_start_timeout`."""
    peer = state.peer(register.primary.name)
    record = peer.record
    if record is None or not record.keeps_role or record.incarnation != register.primary:
        return False
    return state.now - peer.heard_at < state.settings.primary_start_timeout

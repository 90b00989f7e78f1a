"""Decides when the entry point may send clients to a new primary that is still completing its
takeover.

A takeover ends with a test commit (the barrier), and a DCS write that drops the older synchronous
standby sets. Writers need not wait for those steps, because their own commits wait for the
standbys. But the new primary may have commits that no standby has, and clients must not read those
while another failover could lose them (tests/core/models/election.py).
"""

from pgregent.core.fencing.lease import has_lease, is_deadline_confirmed
from pgregent.core.state import State
from pgregent.core.state.roles import Primary
from pgregent.core.types.observation import PgState
from pgregent.core.types.register import Register


def admits_clients(state: State) -> bool:
    """Whether the entry point (the clients' proxy) may send clients to this newly promoted primary
    before its takeover is complete. synchronous_standby_names must be set, enough synchronous
    standbys must have the WAL up to the promotion, and the primary's lease must be valid."""
    register = state.register
    role = state.role
    server = state.server
    if server.opened or register is None or register.electing or not isinstance(role, Primary):
        return False
    if role.requests_failover or server.closed_to_clients or state.operations.shutdowns:
        return False
    sync_set = register.sync_set
    if state.postgres.state is not PgState.PRIMARY or server.applied != sync_set:
        return False
    # Without synchronous standbys, a barrier would show nothing.
    is_safe = not sync_set.k or server.confirmed == sync_set
    is_safe = is_safe or _standbys_have_all_wal(state, role, register)
    return is_safe and is_deadline_confirmed(state, sync_set) and has_lease(state)


def _standbys_have_all_wal(state: State, role: Primary, register: Register) -> bool:
    """Whether as many healthy synchronous standbys as a commit needs have all WAL up to this
    primary's promotion, so that no failover can lose that WAL. False if the promotion skipped a
    timeline: a member on the skipped timeline could win an election without that WAL."""
    promotion = role.promotion
    sync_set = register.sync_set
    if promotion is None or promotion.parent != register.term - 1:
        return False
    have = 0
    for member in sync_set.members:
        record = state.recent_record(member.name)
        if record is None or record.incarnation != member or record.state is not PgState.STANDBY:
            continue
        if (end := record.position) is None or record.stalled or record.damaged_wal:
            continue
        have += end.timeline >= promotion.parent and end.lsn >= promotion.start
    return have >= sync_set.k

"""Chooses a standby cluster's leader: if it fails, the member with the most WAL replaces it.

Changes: role.
"""

from dataclasses import replace

from pgregent.core.fitness.health import is_eligible
from pgregent.core.register_writes import write_register
from pgregent.core.state import State
from pgregent.core.state.roles import Standby
from pgregent.core.timing import GONE_AFTER, RESTART_TIME
from pgregent.core.types.observation import PgState
from pgregent.core.types.register import Incarnation, Register
from pgregent.core.wal.divergence import diverged_at


def as_standby_cluster(state: State, register: Register | None, why: str) -> Register:
    """Build the next register (the DCS value with the cluster's roles), in which the cluster has no
    primary, and this member replicates from another cluster as the standby leader."""
    if register is None:
        return led_by(state.me, 1, 0, "", why)
    led = led_by(state.me, register.seq + 1, register.round, register.system_id, why)
    return replace(
        led,
        plain_slots=register.plain_slots,
        last_term=register.newest_term,
        newest_server_version=register.newest_server_version,
    )


def led_by(leader: Incarnation, seq: int, election: int, system_id: str, why: str) -> Register:
    """Build version `seq` of the register (the DCS value with the cluster's roles) for a standby
    cluster, in which `leader` replicates from the upstream cluster. `election` is the number of the
    last election."""
    return Register(
        seq=seq,
        round=election,
        term=0,
        primary=leader,
        sync_sets=(),
        electing=False,
        system_id=system_id,
        terms=(),
        why=why,
        released=True,
        is_standby_cluster=True,
        plain_slots=True,
    )


def replace_leader(state: State, role: Standby, register: Register) -> None:
    """Make this member the standby cluster's leader, which replicates from the upstream cluster, if
    the leader has failed and this member is the candidate with the most WAL. Without candidates,
    the alphabetically first of the remaining members takes over. Does nothing while the cluster is
    paused or this member is shutting down."""
    name = register.primary.name
    record = state.recent_record_or_dcs(name)
    silent = state.silent_for(name)
    if record is not None and record.state is PgState.STANDBY and not record.leaving:
        role.leader_ran_at = state.now
    ran_at = max(role.leader_ran_at, state.started_at, state.dcs.register_seen_at)
    ends = leader_candidates(state)
    if record is not None and not record.leaving:
        # A member that has diverged could not stream from the upstream cluster either.
        gone = bool(ends) and not diverged_at(state.postgres) and state.now - ran_at >= RESTART_TIME
    else:
        settings = state.settings
        timeout = 0.0 if state.peer(name).closed else settings.failover_timeout
        limit = (timeout or settings.suspect_after) if ends else max(timeout, GONE_AFTER)
        gone = silent >= limit or (record is not None and record.leaving)
    if not gone or state.settings.paused or state.operations.leaving is not None:
        return
    if not is_eligible(state) and state.now - ran_at < RESTART_TIME + GONE_AFTER:
        # A healthy candidate with as much WAL goes first, but it may be unable to take over.
        own = ends.get(state.me.name, (0, 0))[:2]
        if any(ends[n][:2] >= own for n in ends.keys() - {state.me.name, name}):
            return
    others = [n for n in state.peers if n != name and state.recent_record_or_dcs(n) is not None]
    first = max(sorted(ends), key=lambda n: ends[n]) if ends else min([state.me.name, *others])
    if first == state.me.name:
        why = f"{name} has failed: {state.me.name} is the new leader of the standby cluster"
        write_register(state, replace(register, seq=register.seq + 1, primary=state.me, why=why))


def leader_candidates(state: State) -> dict[str, tuple[int, int, int]]:
    """The members that could lead the standby cluster or be promoted. Each name maps to the
    timeline and LSN of the member's end of WAL, and its priority. This member is listed even if it
    has a fault, so that it does not leave the lead to a member with less WAL."""
    found: dict[str, tuple[int, int, int]] = {}
    own = state.postgres
    settings = state.settings
    if own.state is PgState.STANDBY and own.position is not None and not settings.nofailover:
        found[state.me.name] = (own.position.timeline, own.position.lsn, state.priority)
    for name in state.peers:
        record = state.recent_record_or_dcs(name)
        if record is None or record.position is None or record.state is not PgState.STANDBY:
            continue
        if record.eligible and not record.leaving:
            found[name] = (record.position.timeline, record.position.lsn, record.priority)
    return found

"""Where a standby's WAL and clones come from, directly or through another standby.

That is the primary. In a standby cluster it is the leader, and for the leader the upstream cluster.
"""

from pgregent.core.reasons import Reason
from pgregent.core.state import State
from pgregent.core.types.observation import PgState
from pgregent.core.types.register import Incarnation, Register

REMOTE = Incarnation(name="the other cluster", id="remote")
"""The upstream cluster's server, whose address is in the dynamic configuration."""
NO_UPSTREAM = Reason(
    "no_upstream",
    "the dynamic configuration has no section standby_cluster: add it again (`pgregent "
    "edit-config`), or promote this cluster (`pgregent promote-cluster`)",
)


def root_upstream(state: State, register: Register) -> Incarnation:
    """The server that this standby follows, directly or through another standby."""
    return REMOTE if state.is_standby_leader else register.primary


def has_upstream(state: State) -> bool:
    """False for a standby cluster's leader whose configuration names no cluster to follow."""
    return state.settings.is_standby_cluster or not state.is_standby_leader


def clone_upstream(state: State, register: Register) -> Incarnation:
    """The server to clone from. If this member began to clone the upstream cluster as a standby
    cluster's leader, it keeps that source even if it is no longer the leader."""
    clone = state.rejoining.clone_ready or state.rejoining.clone_in_progress
    begun = clone is not None and clone.source == REMOTE
    if begun and register.is_standby_cluster and state.settings.is_standby_cluster:
        return REMOTE
    return root_upstream(state, register)


def why_upstream_unavailable(state: State, register: Register) -> Reason | None:
    """Why a standby cluster's member must postpone a clone or rewind; None if it need not. Unless
    the source is the upstream cluster, the leader must be running: if it returned with a new clone,
    it might lack the WAL that a member rewound in the meantime needs."""
    if not has_upstream(state):
        return NO_UPSTREAM
    source = clone_upstream(state, register)
    record = state.recent_record(source.name)
    if source != REMOTE and (record is None or record.state is not PgState.STANDBY):
        return Reason(
            "waiting_for_upstream",
            f"a clone or rewind must wait until PostgreSQL runs on {source.name}",
        )
    return None


def primary_serves(state: State, register: Register) -> bool:
    """Whether the register's primary says, and said recently, that it serves in its term."""
    record = state.recent_record(register.primary.name)
    if record is None or record.incarnation != register.primary or not record.serving:
        return False
    return record.register is not None and record.register.term == register.term


LOST_STATE = Reason(
    "lost_wal",
    "this member was the primary, but seems to have lost its state directory or WAL: check that "
    "its disks are mounted, restore them, or start a synchronous standby",
)

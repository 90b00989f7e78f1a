"""Where a standby's WAL and clones come from.

That is the primary. In a standby cluster it is the leader, and for the leader the upstream cluster.
"""

from pgregent.core.state import State
from pgregent.core.types import Incarnation, PgState, Register

REMOTE = Incarnation("the other cluster", "remote")
"""The upstream cluster's server, whose address is in the dynamic configuration."""
NOBODY_TO_FOLLOW = (
    "the dynamic configuration has no section standby_cluster: add it again (`pgregent "
    "edit-config`), or promote this cluster (`pgregent promote-cluster`)"
)


def origin(state: State, register: Register) -> Incarnation:
    """The server that this standby follows, directly or through another standby."""
    return REMOTE if state.leads else register.primary


def has_origin(state: State) -> bool:
    """False for a standby cluster's leader whose configuration names no cluster to follow."""
    return state.settings.follows or not state.leads


def data_origin(state: State, register: Register) -> Incarnation:
    """The server that a new data directory is made from. A copy of the upstream cluster stays good
    if this member stops leading meanwhile."""
    copy = state.copied or state.copy
    begun = copy is not None and copy.source == REMOTE
    if begun and register.follows and state.settings.follows:
        return REMOTE
    return origin(state, register)


def origin_is_away(state: State, register: Register) -> str:
    """Why a standby cluster's member does not replace its data now; empty if it may. A leader that
    comes back with a clone may lack WAL that a member needs which was rewound before."""
    if not has_origin(state):
        return NOBODY_TO_FOLLOW
    source = data_origin(state, register)
    record = state.heard_lately(source.name)
    if source != REMOTE and (record is None or record.state is not PgState.STANDBY):
        return f"a clone or rewind must wait until PostgreSQL runs on {source.name}"
    return ""

"""How long an election waits for a candidate that is better than one that could win."""

from pgregent.core.state import State
from pgregent.core.timing import FAILOVER_TIME
from pgregent.core.types.register import Register


def can_wait_for_better(state: State, register: Register) -> bool:
    """Whether the election still waits for a better candidate."""
    limit = FAILOVER_TIME + max((sync_set.lease for sync_set in register.rules), default=0.0)
    return state.now - state.dcs.register_seen_at < limit

"""Which peers need every heartbeat.

Leases, failure detection and the sync set rest on the heartbeats between the primary and each
standby. Two standbys need little from each other but suspicions and votes, which are sent at once.
Their routine heartbeats grow with the square of the members, and so are sent less often.
"""

from pgregent.core.state import State
from pgregent.core.timing import SLOW_HEARTBEAT
from pgregent.core.types.observation import PgState
from pgregent.core.types.record import Record


def accepts_slow_beats(state: State) -> bool:
    """Whether this member's `suspect_after` is long enough for other standbys to send it heartbeats
    at the longer interval, SLOW_HEARTBEAT."""
    return state.settings.suspect_after >= 3 * SLOW_HEARTBEAT


def slow_heartbeat_peers(state: State) -> frozenset[str]:
    """The other standbys to which this standby sends routine heartbeats less often. Both sides must
    accept the lower rate, and neither may be the other's upstream."""
    own = state.heartbeats.published
    register = state.register
    if own is None or register is None or not _is_bystander(own):
        return frozenset()
    near = (register.primary.name, own.replicate_from, own.upstream)
    return frozenset(
        name
        for name, peer in state.peers.items()
        if (record := peer.record) is not None
        and name not in near
        and state.me.name not in (record.replicate_from, record.upstream)
        and _is_bystander(record)
    )


def _is_bystander(record: Record) -> bool:
    """Whether less frequent heartbeats are enough for this member: it accepts them, it is not the
    primary, and it is not helping to confirm that the DCS has lost its data."""
    register = record.register
    follows = register is not None and register.primary.name != record.incarnation.name
    return (
        record.slow_beats
        and follows
        and record.state is not PgState.PRIMARY
        and not record.dcs_lost
    )

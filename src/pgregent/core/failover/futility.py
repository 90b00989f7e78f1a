"""Whether a failover would be futile, because the successor could not commit.

With synchronous_mode_strict, a new primary needs a synchronous standby. If only the old primary can
be that standby, as with two members, commits wait for its return either way. A failover would only
end the sessions, and add a recovery and perhaps a rewind to the outage. So a primary that is merely
silent then gets `damped_timeout`. It is still replaced after that, since a successor serves reads,
and can be cloned.
"""

from pgregent.core.state import State
from pgregent.core.synchronous.sync_sets import can_confirm_commits, make_sync_set
from pgregent.core.timing import ALIVE_WITHIN
from pgregent.core.types.record import Record


def is_failover_futile(state: State) -> bool:
    """Whether this is a standby, and no candidate would have a synchronous standby that it needs
    without the present primary."""
    register = state.register
    if not state.settings.minimum_k or register is None or not register.sync_sets:
        return False
    if state.is_primary or register.sync_set.asynchronous:
        return False
    others = [r for r in _possibly_running(state) if r.incarnation.name != register.primary.name]
    standbys = [r.incarnation for r in others if can_confirm_commits(state, r)]
    candidates = (r.incarnation for r in others if r.eligible)
    return all(
        make_sync_set(state, candidate, tuple(m for m in standbys if m != candidate)).strict
        for candidate in candidates
    )


def _possibly_running(state: State) -> list[Record]:
    """The last heartbeats of this member and of all that may be running. A member in doubt counts,
    so that a failover which may help is not delayed."""
    peers = (
        peer.record
        for name, peer in state.peers.items()
        if not peer.is_down and state.silent_for(name) < ALIVE_WITHIN
    )
    return [record for record in (state.heartbeats.published, *peers) if record is not None]

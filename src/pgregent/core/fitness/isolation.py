"""Notices that this member was cut off itself, so that a peer's silence proves nothing.

After a fault of the whole network, every member has heard nothing for long, and the connections
return one by one. A member that acted as soon as its first connection returned would replace a
healthy primary, or stop waiting for a healthy standby.

Changes: network.
"""

from pgregent.core.state import State
from pgregent.core.timing import ISOLATED_AFTER, SETTLE_TIME


def note_contact(state: State) -> None:
    """Record that a peer or the DCS has responded."""
    if (
        state.now - state.network.contact_at >= ISOLATED_AFTER
        and state.network.contact_at >= state.started_at
    ):
        state.network.isolated = (state.network.contact_at, state.now)
    state.network.contact_at = state.now


def may_be_own_isolation(state: State, name: str) -> bool:
    """Whether the silence of peer `name` may be due to this member's own isolation. The isolation
    must be current or just over, and cover at least half of the silence. If shorter gaps counted, a
    slow DCS would prevent any action."""
    peer = state.peer(name)
    if peer.closed or state.recent_record(name, ISOLATED_AFTER) is not None:
        return False
    began, ended = state.network.isolated
    if state.now - state.network.contact_at >= ISOLATED_AFTER:
        began = state.network.contact_at
        ended = state.now
    silent = ended - max(peer.heard_at, state.started_at)
    return state.now - ended < SETTLE_TIME and 0.0 < silent <= 2 * (ended - began)

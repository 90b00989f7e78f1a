"""Damps repeated failovers on a flapping link.

After FAILOVERS failovers for mere silence within `damping_period`, the next one needs
`damped_timeout` of silence. That lasts until the primary's link has had no interruption for a whole
period. Evidence of a crash is never damped.

Changes: network, peers.
"""

from pgregent.core.state import State
from pgregent.core.state.peer import Peer
from pgregent.core.types.register import Register

FAILOVERS = 2


def is_damped(state: State) -> bool:
    """Whether a failover for silence is delayed now."""
    return state.settings.damping_period > 0.0 and state.now < state.network.damped_until


def earliest_replacement(state: State, register: Register) -> float:
    """When the damping allows a silent asynchronous primary to be replaced. Its election begins as
    usual: a later one would miss the short lease's promise, and add a whole lease."""
    peer = state.peer(register.primary.name)
    if not is_damped(state) or peer.closed:
        return float("-inf")
    return min(peer.heard_at, state.dcs.register_seen_at) + state.settings.damped_timeout


def note_failovers(state: State) -> None:
    """Begin damping if the register shows repeated failovers. Their times are from other members'
    wall clocks; an error there changes only how long the damping lasts."""
    register, period = state.register, state.settings.damping_period
    if register is None or is_damped(state):
        return
    counted = (
        t for t in register.terms if t.after_silence and t.term > state.network.undamped_term
    )
    ages = [abs(state.epoch - term.at) for term in counted]
    if len(ages) >= FAILOVERS and max(ages[-FAILOVERS:]) < period:
        state.network.damped_until = state.now + period - ages[-1]


def reset_damping(state: State, term: int) -> None:
    """Stop counting the failovers up to this term."""
    if term > state.network.undamped_term:
        state.network.undamped_term, state.network.damped_until = term, float("-inf")


def note_heartbeat(state: State, name: str, peer: Peer) -> None:
    """Prolong the damping if this heartbeat ends an interruption of the primary's link."""
    register, heard_at = state.register, max(peer.heard_at, state.agent.awake_since)
    if register is None or peer.closed or peer.heard_at < state.started_at:
        return
    if state.now - heard_at >= state.settings.suspect_after:
        peer.returned_at = state.now
        if is_damped(state) and register.primary.name in (name, state.me.name):
            state.network.damped_until = state.now + state.settings.damping_period


def was_only_silent(state: State, register: Register) -> bool:
    """Whether nothing but silence speaks against the primary that this election replaces."""
    if not register.electing or state.is_primary:
        return False
    peer = state.peer(register.primary.name)
    shortly_before = state.dcs.register_seen_at - state.settings.suspect_after / 2
    silent = peer.heard_at < shortly_before or peer.returned_at >= shortly_before
    return silent and not peer.closed

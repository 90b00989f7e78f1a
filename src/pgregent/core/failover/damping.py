"""Delays repeated failovers on a flapping network link (damping).

If FAILOVERS primaries were replaced within `damping_period` only because they did not respond, the
next primary must be silent for `damped_timeout` before it is replaced. Damping ends when the
primary's link has been stable for a whole period. A failover after an evident crash is not
delayed, unless a connection attempt to the primary from the last 12 s is still unanswered.

Changes: network, peers.
"""

from pgregent.core.state import State
from pgregent.core.state.peer import Peer
from pgregent.core.timing import suspect_primary_after
from pgregent.core.types.register import Register

FAILOVERS = 2


def is_damped(state: State) -> bool:
    """Whether a silent primary currently gets extra time, because of repeated recent failovers."""
    return state.settings.damping_period > 0.0 and state.now < state.network.damped_until


def earliest_replacement(state: State, register: Register) -> float:
    """The earliest time at which a silent asynchronous primary may be replaced after repeated
    failovers; -inf if there is no such delay. Only the election's result is delayed, not its start:
    the primary's promise to stop quickly (the short lease) holds only for an election that begins
    promptly."""
    peer = state.peer(register.primary.name)
    if not is_damped(state) or peer.closed:
        return float("-inf")
    return min(peer.unheard_since, state.dcs.register_seen_at) + state.settings.damped_timeout


def note_failovers(state: State) -> None:
    """Begin to delay failovers (damping) if the register shows that silent primaries were replaced
    repeatedly. The recorded times are from other members' wall clocks, but a wrong clock changes
    only how long the damping lasts."""
    register = state.register
    period = state.settings.damping_period
    if register is None or is_damped(state):
        return
    counted = (
        t for t in register.terms if t.after_silence and t.term > state.network.undamped_term
    )
    ages = [abs(state.epoch - term.at) for term in counted]
    if len(ages) >= FAILOVERS and max(ages[-FAILOVERS:]) < period:
        state.network.damped_until = state.now + period - ages[-1]


def reset_damping(state: State, term: int) -> None:
    """End the delay that follows repeated failovers, and stop counting the failovers up to
    `term`."""
    if term > state.network.undamped_term:
        state.network.damped_until = float("-inf")
        state.network.undamped_term = term


def note_heartbeat(state: State, name: str, peer: Peer) -> None:
    """Note whether this heartbeat of member `name` ends a long silence. If the interrupted link was
    the primary's, and failovers are being delayed (damped), the damping period starts again."""
    register = state.register
    heard_at = max(peer.unheard_since, state.agent.awake_since)
    if register is None or peer.closed or peer.heard_at < state.started_at:
        return
    settings = state.settings
    if state.now - heard_at >= settings.suspect_after:
        peer.returned_at = state.now
    timeout = suspect_primary_after(settings, asynchronous=not settings.synchronous)
    is_primary_link = register.primary.name in (name, state.me.name)
    if is_damped(state) and is_primary_link and state.now - heard_at >= timeout:
        state.network.damped_until = state.now + settings.damping_period


def was_only_silent(state: State, register: Register) -> bool:
    """Whether the primary that this election replaces only fell silent, with no sign of a crash."""
    if not register.electing or state.is_primary:
        return False
    peer = state.peer(register.primary.name)
    shortly_before = state.dcs.register_seen_at - state.settings.suspect_after / 2
    silent = peer.heard_at < shortly_before or peer.returned_at >= shortly_before
    return silent and not peer.closed

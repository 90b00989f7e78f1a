"""Times the parts of an outage, as the agent of the primary that ends it sees them."""

from collections.abc import Iterator

from pgregent.core.state import State
from pgregent.core.types import PgState, Register

PARTS = ("detected", "agreed", "sealed", "appointed", "promoted", "committed", "opened")
"""In their order. Each is named by what ends it: a member suspects the primary; an election begins;
this member has sealed; it is named as the primary; PostgreSQL is promoted; a commit is acknowledged
under the new rule; clients are let in."""


class Outage:
    """Follows an agent's state from the moment when a primary last served."""

    def __init__(self) -> None:
        self._served_at = float("-inf")
        self._reached: dict[str, float] = {}

    def look(self, state: State) -> None:
        """Note what the core's last step has reached. Call it before every step: the one that opens
        the new primary also takes it for the one that served last."""
        if state.served_at != self._served_at:
            self._served_at, self._reached = state.served_at, {}
        if state.now > state.served_at and state.register is not None:
            for part in _reached(state, state.register):
                self._reached.setdefault(part, state.now)

    def parts(self, outage: float) -> dict[str, int]:
        """Milliseconds for each part of an outage that ends now, after `outage` seconds. Their sum
        is the outage; a part that did not occur is left out."""
        if outage <= 0.0:
            return {}
        found: dict[str, int] = {}
        before = 0
        ends = {**self._reached, "opened": self._served_at + outage}
        for part in PARTS:
            if part in ends:
                end = max(before, round((ends[part] - self._served_at) * 1000))
                found[part], before = end - before, end
        return found


def _reached(state: State, register: Register) -> Iterator[str]:
    """The parts that are over in this state."""
    if state.exited_at > state.served_at or _is_suspected(state, register):
        yield "detected"
    if register.electing:
        yield "agreed"
        vote = state.server.vote
        if vote is not None and vote.round == register.round:
            yield "sealed"
    elif state.is_primary and not state.server.opened:
        if state.register_seen_at > state.served_at:
            yield "appointed"
        told = state.promotion
        is_promoted = told is not None and told.timeline == register.term
        if is_promoted and state.postgres.state is PgState.PRIMARY:
            yield "promoted"
        if state.server.barriered in register.rules[-1:]:
            yield "committed"


def _is_suspected(state: State, register: Register) -> bool:
    """Whether this member or another one has taken the primary for failed since it last served."""
    said = [state.suspicion]
    for peer in state.peers.values():
        if peer.record is not None and peer.heard_at > state.served_at:
            said.append(peer.record.suspicion)
    return any(found is not None and found.term == register.term for found in said)

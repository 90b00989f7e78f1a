"""Times the phases of write downtime, as seen by the agent of the primary that ends it."""

from collections.abc import Iterator

from pgregent.core.state import State
from pgregent.core.state.roles import Primary
from pgregent.core.types.observation import PgState
from pgregent.core.types.record import early_round
from pgregent.core.types.register import Register

PHASES = ("detected", "agreed", "sealed", "appointed", "promoted", "committed", "opened")
"""The phases in order, each named after the step that ends it: a member suspects the primary; an
election starts; this member has sealed; it is elected; PostgreSQL is promoted; the new synchronous
standbys confirm a commit; clients can connect."""


class DowntimeTimer:
    """Tracks an agent's state from the time when a primary last accepted writes."""

    def __init__(self) -> None:
        self._served_at = float("-inf")
        self._reached: dict[str, float] = {}

    def observe(self, state: State) -> None:
        """Record the phases that the core's last step has completed. Call this before every step:
        the step that opens the new primary to clients also resets `served_at`."""
        if state.served_at != self._served_at:
            self._served_at = state.served_at
            self._reached = {}
        if state.now > state.served_at and state.register is not None:
            for phase in _completed_phases(state, state.register):
                self._reached.setdefault(phase, state.now)

    def phases(self, seconds: float) -> dict[str, int]:
        """Return the milliseconds of each phase of a downtime that ends now, after `seconds`. They
        add up to the downtime. Phases that did not occur are omitted."""
        if seconds <= 0.0:
            return {}
        durations: dict[str, int] = {}
        before = 0
        ends = {**self._reached, "opened": self._served_at + seconds}
        for phase in PHASES:
            if phase in ends:
                end = max(before, round((ends[phase] - self._served_at) * 1000))
                durations[phase] = end - before
                before = end
        return durations


def _completed_phases(state: State, register: Register) -> Iterator[str]:
    """Yield the phases that are complete in this state."""
    if state.process.exited_at > state.served_at or _is_suspected(state, register):
        yield "detected"
    if state.in_election:
        yield "agreed"
        vote = state.server.vote
        if vote is not None and vote.round in (register.round, early_round(register.seq)):
            yield "sealed"
    elif state.is_primary and not state.server.opened:
        if state.dcs.register_seen_at > state.served_at:
            yield "appointed"
        promotion = state.role.promotion if isinstance(state.role, Primary) else None
        is_promoted = promotion is not None and promotion.timeline == register.term
        if is_promoted and state.postgres.state is PgState.PRIMARY:
            yield "promoted"
        if state.server.confirmed in register.sync_sets[-1:]:
            yield "committed"


def _is_suspected(state: State, register: Register) -> bool:
    """True if any member has suspected the primary since it last accepted writes."""
    suspicions = [state.suspicion]
    for peer in state.peers.values():
        if peer.record is not None and peer.heard_at > state.served_at:
            suspicions.append(peer.record.suspicion)
    return any(found is not None and found.term == register.term for found in suspicions)

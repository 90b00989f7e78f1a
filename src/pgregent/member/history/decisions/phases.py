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
STOPPED = "stopped"
"""Replaces the first phase in planned work, where no failure is detected."""


class PhaseTimer:
    """Notes when each phase of a downtime ends. `since` is when writes last worked."""

    def __init__(self) -> None:
        self._reached: dict[str, float] = {}

    def observe(self, state: State, register: Register, since: float) -> None:
        """Record the phases that the core's last step has completed."""
        for phase in _completed_phases(state, register, since):
            if self._reached.get(phase, since) <= since:
                self._reached[phase] = state.now

    def durations(self, since: float, now: float, *, is_planned: bool) -> dict[str, int]:
        """Return the milliseconds of each phase of a downtime that ends now. They add up to the
        downtime. Phases that did not occur are omitted."""
        durations: dict[str, int] = {}
        before = 0
        ends = {**self._reached, "opened": now}
        for phase in PHASES:
            if ends.get(phase, since) > since:
                end = max(before, round((ends[phase] - since) * 1000))
                durations[STOPPED if is_planned and phase == "detected" else phase] = end - before
                before = end
        return durations


def _completed_phases(state: State, register: Register, since: float) -> Iterator[str]:
    """Yield the phases that are complete in this state."""
    if state.process.exited_at > since or _is_suspected(state, register, since):
        yield "detected"
    if state.in_election:
        yield "agreed"
        vote = state.server.vote
        if vote is not None and vote.round in (register.round, early_round(register.seq)):
            yield "sealed"
    elif state.is_primary and not state.server.opened:
        if state.dcs.register_seen_at > since:
            yield "appointed"
        promotion = state.role.promotion if isinstance(state.role, Primary) else None
        is_promoted = promotion is not None and promotion.timeline == register.term
        if is_promoted and state.postgres.state is PgState.PRIMARY:
            yield "promoted"
        if state.server.confirmed in register.sync_sets[-1:]:
            yield "committed"


def _is_suspected(state: State, register: Register, since: float) -> bool:
    """True if any member has suspected the primary since it last accepted writes."""
    suspicions = [state.suspicion]
    for peer in state.peers.values():
        if peer.record is not None and peer.heard_at > since:
            suspicions.append(peer.record.suspicion)
    return any(found is not None and found.term == register.term for found in suspicions)

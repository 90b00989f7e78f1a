"""Times each period without writes that ends with this member as the primary."""

from collections.abc import Mapping
from dataclasses import dataclass, replace
from math import inf

from pgregent.core.events import Event, SuspensionChanged
from pgregent.core.primary.admission import admits_clients
from pgregent.core.state import State
from pgregent.core.types.observation import PgState
from pgregent.core.types.register import Register
from pgregent.member.history.decisions.other_primary import OtherPrimary
from pgregent.member.history.decisions.own_server import OwnServer
from pgregent.member.history.decisions.phases import PhaseTimer
from pgregent.member.history.decisions.stop import PLANNED, Cause, Stop

SHORTEST = 0.25
"""Seconds. If a running primary's commits wait less than this, they are only slow."""
UNKNOWN = Stop(earliest=-inf, latest=inf, cause=Cause.DOWN)


@dataclass(frozen=True, slots=True, kw_only=True)
class Downtime:
    """A period that lasted between `at_least` and `at_most` seconds, and had ended by `ended_at`.
    `by_opening`: it ended with a start or a promotion, which the core announces."""

    at_least: float
    at_most: float
    ended_at: float
    cause: Cause
    by_opening: bool = False
    phases_ms: Mapping[str, int] = frozendict()


class DowntimeWatch:
    """Call `observe` after each step of the core. `before` is what an earlier agent of this member
    has left, in the term `term`."""

    def __init__(self, before: Stop = UNKNOWN, term: int = 0) -> None:
        self._source: OwnServer | OtherPrimary | Stop = before
        """A `Stop` while this member is the primary, but has not opened to clients."""
        self._inherited_term = term
        self._admitted_at = inf
        self._phases = PhaseTimer()

    def stop(self) -> Stop:
        """When writes stopped, if they have. Otherwise `earliest` is when they last worked."""
        source = self._source
        if isinstance(source, OwnServer):
            return source.stop or Stop(earliest=source.worked_at, latest=inf, cause=Cause.DOWN)
        return source if isinstance(source, Stop) else source.stop

    def observe(self, state: State, event: Event) -> Downtime | None:
        """Return the period that the last step has ended, if any."""
        register = state.register
        if register is None or not register.term or register.is_standby_cluster:
            self._source = UNKNOWN
            return None
        source = self._source
        is_open = state.is_primary and state.server.opened
        if isinstance(source, OwnServer):
            source.observe(state, event)
            if is_open:
                return _recovery(state, source)
        if is_open:
            ended = self._opening(state, register)
            self._source = OwnServer(state)
            self._inherited_term = 0
            return ended
        ended = None
        if state.is_primary:
            ended = self._observe_unopened(state, event)
        else:
            self._admitted_at = inf
            self._source = source if isinstance(source, OtherPrimary) else OtherPrimary(self.stop())
            self._source.observe(state, register, event)
        if not state.agent.settled:
            self._phases.observe(state, register, self.stop().earliest)
        return ended

    def _observe_unopened(self, state: State, event: Event) -> Downtime | None:
        """This member is being promoted or started, or its new agent has found it running."""
        stop = self.stop()
        if isinstance(event, SuspensionChanged) and event.resumed_after:
            if not state.process.is_own:
                seconds = event.resumed_after
                self._source = replace(UNKNOWN, earliest=state.now)
                return Downtime(
                    at_least=seconds, at_most=seconds, ended_at=state.now, cause=Cause.SUSPENDED
                )
        elif state.process.is_own or state.postgres.state not in (PgState.PRIMARY, PgState.UNKNOWN):
            stop = replace(stop, latest=min(stop.latest, state.now))
        elif state.postgres.queried_at > stop.earliest:
            stop = replace(UNKNOWN, earliest=state.postgres.queried_at)
        self._source = stop
        self._admitted_at = min(self._admitted_at, state.now) if admits_clients(state) else inf
        return None

    def _opening(self, state: State, register: Register) -> Downtime | None:
        stop = self.stop()
        failed_at = min(self._admitted_at, state.now)
        self._admitted_at = inf
        if not state.process.is_own or stop.earliest == -inf:
            return None
        latest = stop.latest
        if any(0 < self._inherited_term < term.term < register.term for term in register.terms):
            latest = max(latest, state.started_at)  # Another primary may have served meanwhile.
        cause = stop.cause
        newest = register.terms[-1] if register.terms else None
        is_chosen = newest is not None and (newest.by_choice or newest.by_failback)
        if is_chosen and state.dcs.register_seen_at > stop.earliest and cause not in PLANNED:
            cause = Cause.SWITCHOVER
        at_most = max(0.0, state.now - stop.earliest)
        return Downtime(
            at_least=min(at_most, max(0.0, failed_at - latest)),
            at_most=at_most,
            ended_at=state.now,
            cause=cause,
            by_opening=True,
            phases_ms=self._phases.durations(stop.earliest, state.now, is_planned=cause in PLANNED),
        )


def _recovery(state: State, server: OwnServer) -> Downtime | None:
    """The period from which the running primary has just recovered, if it is worth recording."""
    stop = server.stop
    if stop is None or not server.has_recovered:
        return None
    found = Downtime(
        at_least=max(0.0, server.failed_at - stop.latest),
        at_most=server.resumed_at - stop.earliest,
        ended_at=server.resumed_at,
        cause=stop.cause,
    )
    server.forget_stop(state.now)
    is_wait = stop.cause is Cause.COMMITS_BLOCKED
    return found if (found.at_least if is_wait else found.at_most) >= SHORTEST else None

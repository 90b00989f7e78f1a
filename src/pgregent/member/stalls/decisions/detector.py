"""Finds stalls in the heartbeats that an agent sends and receives.

A stall is a silence that the same agent process ends. It is measured when it ends, as the core
measures it for `failover_timeout`. So a crash, a restart or a reboot is no stall, and neither is a
member that stays away. A freeze is one, whether or not it has caused a failover.

An agent that was frozen or cut off has missed the heartbeats of all others. It records a stall of
its own, and excuses the others for that time.
"""

from collections.abc import Callable
from dataclasses import dataclass

from pgregent.core.intervals import delay_after
from pgregent.core.state import State
from pgregent.core.timing import (
    DCS_FRESH,
    HEARD_WITHIN,
    HEARTBEAT,
    LATE_AFTER,
    RECONNECT_TIME,
    SLOW_HEARTBEAT,
    replaced_after,
)
from pgregent.core.types.record import Record
from pgregent.member.stalls.decisions.record import (
    FROZEN,
    ISOLATED,
    SHORTEST,
    SILENT,
    Absence,
    Stall,
)

OUTAGE = 120.0
"""A longer silence is an outage, which deserves a failover, unless the timeout is longer still."""
STARTING = 5.0
"""For so many seconds, a new agent may be too busy with its own start to send heartbeats."""
MAX_BEATS_PER_SECOND = 1000
"""A new agent's first heartbeat has a number that is further from its predecessor's than this rate
explains; see `State.at_start`. The process id alone would not do, since containers repeat it."""


@dataclass(slots=True, kw_only=True)
class _Link:
    """What was last heard from one run of a peer's agent. Times are on the core's clock."""

    record: Record
    first_heard_at: float
    heard_at: float
    silent_since: float = 0.0
    excused: float = 0.0
    """For how many seconds since `heard_at` this agent could not have heard the peer."""


class Detector:
    """Passes what it finds to `found`. A punctual heartbeat costs only a few comparisons."""

    def __init__(self, state: State, found: Callable[[Stall | Absence], None]) -> None:
        self._state = state
        self._found = found
        self._links: dict[str, _Link] = {}
        self._watched: dict[str, float] = {}
        self._silent_since = float("inf")
        """The time from which the lack of this agent's own heartbeats counts as silence."""

    def note_sent(self, record: Record) -> None:
        """Note one of this agent's own heartbeats. Call this for each."""
        self._check_own_pace()
        self._silent_since = self._state.now + delay_after(record)

    def note_heard(self, record: Record) -> None:
        """Note a peer's heartbeat, after the core has handled it."""
        state = self._state
        now = state.now
        name = record.incarnation.name
        peer = state.peers.get(name)
        if peer is None or peer.record is not record:
            return  # The core has rejected it, as that of a duplicate or of another cluster.
        self._check_own_pace()
        link = self._links.get(name)
        if link is not None and now - link.silent_since >= SHORTEST:
            self._explain_silence(link, record)
            link = link if self._is_same_run(link, record) else None
        if link is None:
            link = self._links[name] = _Link(record=record, first_heard_at=now, heard_at=now)
        if (elapsed := now - link.heard_at) <= OUTAGE:
            self._watched[name] = self._watched.get(name, 0.0) + elapsed
        # Two standbys may send each other fewer heartbeats; see core/heartbeats/audience.py.
        register = state.register
        may_be_slow = register is not None and register.primary.name not in (name, state.me.name)
        delay = SLOW_HEARTBEAT - HEARTBEAT if may_be_slow else 0.0
        link.silent_since = max(now + delay, peer.unheard_since)
        link.record = record
        link.heard_at = now
        link.excused = 0.0

    def take_watched(self) -> dict[str, float]:
        """Return the seconds for which each member was observed since the last call. This agent's
        own member counts only while a peer is heard, since its network is untested otherwise."""
        watched = self._watched
        self._watched = {}
        if watched:
            watched[self._state.me.name] = max(watched.values())
        return watched

    def _check_own_pace(self) -> None:
        """Note a delay of this agent's own heartbeats. Even one that is too short for a stall
        excuses the peers, since it adds to the normal gap between their heartbeats."""
        state = self._state
        if (seconds := state.now - self._silent_since) >= LATE_AFTER:
            self._note_own_stall(seconds, FROZEN)
            self._silent_since = state.now

    def _note_own_stall(self, seconds: float, kind: str) -> None:
        for link in self._links.values():
            link.excused += seconds
        self._note_stall(self._state.me.name, seconds, kind, self._state.started_at)

    def _explain_silence(self, link: _Link, record: Record) -> None:
        has_resumed = self._is_same_run(link, record)
        if has_resumed:
            self._check_isolation()
        seconds = self._state.now - link.silent_since
        if _explains(link.excused, seconds):
            return
        name = record.incarnation.name
        if has_resumed:
            self._note_stall(name, seconds, SILENT, link.first_heard_at)
        if (known := link.record.register) is not None and known.primary.name == name:
            absence = Absence(
                member=name,
                term=known.term,
                at=round(self._state.epoch - seconds, 2),
                seconds=round(seconds, 2),
                has_resumed=has_resumed,
            )
            self._found(absence)

    def _check_isolation(self) -> None:
        """Note that this agent was cut off if all peers fell silent together. If it heard only one,
        the DCS is the other witness, but that is read too seldom to tell about a short silence."""
        state = self._state
        last = max(self._links.values(), key=lambda link: link.silent_since)
        seconds = state.now - last.silent_since
        if seconds < SHORTEST or _explains(last.excused, seconds):
            return
        witnesses = sum(
            last.silent_since - link.silent_since <= HEARD_WITHIN for link in self._links.values()
        )
        began, ended = state.network.isolated
        without_dcs = ended - max(began, last.silent_since)
        if witnesses > 1 or (without_dcs > DCS_FRESH and _explains(without_dcs, seconds)):
            self._note_own_stall(seconds, ISOLATED)

    def _is_same_run(self, link: _Link, record: Record) -> bool:
        most = MAX_BEATS_PER_SECOND * (self._state.now - link.heard_at)
        beats = record.beat - link.record.beat
        return record.agent_pid == link.record.agent_pid and 0 <= beats <= most

    def _note_stall(self, member: str, seconds: float, kind: str, started_at: float) -> None:
        state = self._state
        longest = max(OUTAGE, replaced_after(state.settings))
        if SHORTEST <= seconds <= longest and state.now - started_at > STARTING:
            at = round(state.epoch - seconds, 2)
            self._found(Stall(member=member, at=at, seconds=round(seconds, 2), kind=kind))


def _explains(own: float, silence: float) -> bool:
    """Whether this agent's own stalls of `own` seconds explain a peer's silence: they cover half of
    it, or all but the time to reconnect."""
    rest = silence - own
    return rest <= own or (own >= SHORTEST and rest <= RECONNECT_TIME)

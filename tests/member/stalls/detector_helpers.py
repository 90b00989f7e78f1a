"""Helpers that test_detector.py shares with other tests."""

from dataclasses import replace
from typing import Any

from pgregent.core.cluster.view import handle_peer_record
from pgregent.core.fitness.isolation import note_contact
from pgregent.core.state import State
from pgregent.member.stalls.decisions.detector import Detector
from pgregent.member.stalls.decisions.record import Absence, Stall
from tests.rigs.api.members import EPOCH, N1, NOW, PRIMARY, record


class Member:
    """An agent that has heard its peers for 10 s. n1 is the primary."""

    def __init__(self, state: State, peers: str = "", settle: float = 10.0) -> None:
        self.state = state
        self.found: list[Stall | Absence] = []
        self.detector = Detector(state, self.found.append)
        self.records = {
            name: peer.record
            for name, peer in sorted(state.peers.items())
            if peer.record is not None and name in (peers or name)
        }
        self.own = record(N1, PRIMARY)
        self.hear(*self.records)
        self.run(settle)

    def wait(self, seconds: float) -> None:
        """Let time pass in which the agent does not run."""
        self.state.now += seconds
        self.state.epoch = EPOCH + self.state.now - NOW

    def hear(self, *names: str, **changes: Any) -> None:
        for name in names:
            last = self.records[name]
            self.records[name] = heard = replace(last, **{"beat": last.beat + 1, **changes})
            note_contact(self.state)
            handle_peer_record(self.state, heard)
            self.detector.note_heard(heard)

    def run(self, seconds: float, without: str = "", every: float = 0.1) -> None:
        """Send heartbeats, and hear those of all peers except the named ones."""
        for _ in range(round(seconds / every)):
            self.wait(every)
            self.detector.note_sent(self.own)
            self.hear(*(name for name in self.records if name not in without))

    def stalls(self) -> list[tuple[str, str, float]]:
        found = (one for one in self.found if isinstance(one, Stall))
        return [(one.member, one.kind, round(one.seconds, 1)) for one in found]

    def absences(self) -> list[Absence]:
        return [one for one in self.found if isinstance(one, Absence)]

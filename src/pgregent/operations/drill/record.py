"""Compares the downtime that the agents have recorded with what the drill's clients have seen."""

import asyncio
from collections.abc import Sequence
from dataclasses import dataclass

from pgregent.common.messages.events import Event
from pgregent.member.history.decisions.entries import PRECISION_MS, Length, length_of
from pgregent.operations.client.events import fetch_events
from pgregent.operations.client.target import Target


@dataclass(frozen=True, slots=True, kw_only=True)
class Recorded:
    """The bounds of the longest downtime that the agents have recorded for a round, or 0 for none.
    `agrees`: the clients' downtime is within half a second of the number that the history shows,
    or of its bounds."""

    min_ms: int
    max_ms: int
    agrees: bool

    @property
    def length(self) -> Length:
        return Length(min_ms=self.min_ms, max_ms=self.max_ms)

    def __str__(self) -> str:
        length = str(self.length) if self.max_ms else "none"
        return length if self.agrees else f"{length} (differs)"


def read_events(target: Target) -> list[Event]:
    return asyncio.run(fetch_events(target.agents, target.tls))


def compare(before: Sequence[Event], after: Sequence[Event], clients_ms: int) -> Recorded:
    """Judge the events of a round. They are found by comparison, since the hosts' clocks differ."""
    lengths = [length for event in after if (length := length_of(event)) and event not in before]
    longest = Length(
        min_ms=max((length.min_ms for length in lengths), default=0),
        max_ms=max((length.max_ms for length in lengths), default=0),
    )
    least = longest.max_ms if longest.is_exact else longest.min_ms
    agrees = least - PRECISION_MS <= clients_ms <= longest.max_ms + PRECISION_MS
    return Recorded(min_ms=longest.min_ms, max_ms=longest.max_ms, agrees=agrees)

"""An event log with fixed events, for agents that tests put together."""

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Any


@dataclass(frozen=True, slots=True)
class GivenEvents:
    events: Sequence[Any] = ()

    def recent(self) -> Sequence[Any]:
        return self.events

    def history(self) -> Sequence[Any]:
        return ()

    def read(self, limit: int) -> Sequence[Any]:
        return self.events[-limit:]

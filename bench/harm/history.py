"""What the clients saw, and the harm that follows from it."""

from collections.abc import Collection
from dataclasses import dataclass, field
from itertools import groupby, pairwise

from bench.harm.results import Harm

LEAST_PAUSE_S = 0.5
"""Shorter times without a commit are no downtime: a client writes only ten rows a second."""


@dataclass(frozen=True, slots=True)
class Commit:
    """An acknowledged row."""

    time: float
    key: int


@dataclass(frozen=True, slots=True)
class Reign:
    """A client found this member out of recovery."""

    time: float
    timeline: int
    member: str


@dataclass(slots=True)
class History:
    """Times are of time.monotonic(). The clients' threads only append."""

    commits: list[Commit] = field(default_factory=list[Commit])
    reigns: list[Reign] = field(default_factory=list[Reign])
    starts: list[float] = field(default_factory=list[float])
    """When a client first reached a postmaster."""
    cuts: list[float] = field(default_factory=list[float])
    """When a client lost its session."""

    def latest_primary(self) -> str:
        """Return the member that has the highest timeline."""
        return max(self.reigns, key=lambda reign: (reign.timeline, reign.time)).member

    def harm(self, since: float, until: float, kept: Collection[int]) -> Harm:
        """Return the harm of a period. `kept` has the keys that the primary had afterwards.

        A commit that is lost later does not end a pause: its client has to repeat the work."""
        commits = [c for c in self.commits if since <= c.time <= until]
        lasting = sorted(c.time for c in commits if c.key in kept)
        pauses = [end - begin for begin, end in pairwise([since, *lasting, until])]
        return Harm(
            acknowledged=len(commits),
            lost=len(commits) - len(lasting),
            failovers=self._changes_of_primary(until) - self._changes_of_primary(since),
            restarts=sum(since <= time <= until for time in self.starts),
            sessions_cut=sum(since <= time <= until for time in self.cuts),
            downtime_s=round(sum(pause for pause in pauses if pause >= LEAST_PAUSE_S), 2),
            longest_pause_s=round(max(pauses), 2),
        )

    def _changes_of_primary(self, until: float) -> int:
        """In the order of timelines, since a client may find a replaced primary still writable."""
        reigns = sorted((r for r in self.reigns if r.time <= until), key=lambda r: r.timeline)
        return len(list(groupby(reign.member for reign in reigns))[1:])

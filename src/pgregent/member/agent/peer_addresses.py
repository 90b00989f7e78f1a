"""Chooses the address at which to connect to each other member's agent."""

from collections.abc import Collection, Mapping
from dataclasses import dataclass

Address = tuple[str, int]

TRY_S = 2.5
"""Seconds for which one of a silent member's two addresses is tried."""


@dataclass(slots=True)
class _Choice:
    recorded: Address | None
    uses_configured: bool
    since: float


class PeerAddresses:
    """A member's record has its address, which is outdated if the member has moved and cannot write
    to the DCS. So while it is silent, that address alternates with the one in `pgregent.peers`."""

    def __init__(self) -> None:
        self.configured: Mapping[str, Address] = {}
        self._choices: dict[str, _Choice] = {}
        self._introduced: dict[str, tuple[Address, float]] = {}

    def note_introduction(self, name: str, address: Address, now: float) -> None:
        """For TRY_S, take this as the member's recorded address, unless it is heard at another."""
        self._introduced[name] = address, now + TRY_S

    def choose(
        self, recorded: Mapping[str, Address], heard: Collection[str], now: float
    ) -> dict[str, Address]:
        """Return all members' addresses. `heard` are the members whose heartbeats arrive."""
        chosen = dict(recorded)
        for name, (address, until) in self._introduced.items():
            if now < until and name not in heard:
                chosen[name] = address
        for name, configured in self.configured.items():
            latest = chosen.get(name)
            choice = self._choices.setdefault(name, _Choice(latest, latest is None, now))
            if name in heard:
                choice.since = now
            elif latest != choice.recorded:
                choice.uses_configured = False
                choice.since = now
            elif now - choice.since >= TRY_S:
                choice.uses_configured = not choice.uses_configured
                choice.since = now
            choice.recorded = latest
            chosen[name] = configured if choice.uses_configured or latest is None else latest
        return chosen

"""Counts the memory that a port holds for unverified callers, and chooses whom to refuse."""

from collections import Counter
from dataclasses import dataclass

CONNECTION_BYTES = 64 << 10
"""What each connection counts from its start, so that the budget also limits their number."""
_LARGE_BYTES = 9 * CONNECTION_BYTES
_STREAMS_SHARE = 0.75


@dataclass(eq=False, slots=True)
class Claim:
    """The part of the budget that one connection from `address` holds."""

    address: str
    size: int = 0


class Budget:
    """Beyond `limit` bytes, the address that holds the most loses its oldest claim."""

    def __init__(self, limit: int) -> None:
        self.limit = limit
        self.used = 0
        self._claims: dict[str, dict[Claim, None]] = {}
        """Those that may be refused, by address, oldest first."""
        self._sizes = Counter[str]()
        self._streams: set[Claim] = set()
        self._streams_size = 0

    def add(self, claim: Claim, size: int) -> list[Claim]:
        """Enlarge a claim or enter a new one. Return the claims that were removed to stay within
        the limit, which may include this one."""
        if claim in self._streams:
            self.remove(claim)
        if claim not in self._claims.setdefault(claim.address, {}):
            self._claims[claim.address][claim] = None
            self._count(claim, claim.size)
        claim.size += size
        self._count(claim, size)
        removed: list[Claim] = []
        while self.used > self.limit:
            removed.append(self._choose(claim))
            self.remove(removed[-1])
        return removed

    def keep(self, claim: Claim) -> None:
        """Spare a stream's claim until it grows: streams are always the oldest. They get only a
        part of the budget in this way."""
        fits = self._streams_size + claim.size <= _STREAMS_SHARE * self.limit
        if fits and claim in self._claims.get(claim.address, ()):
            self.remove(claim)
            self._streams.add(claim)
            self._streams_size += claim.size
            self.used += claim.size

    def remove(self, claim: Claim) -> None:
        """Stop counting a claim, if it is counted."""
        if claim in self._streams:
            self._streams.remove(claim)
            self._streams_size -= claim.size
            self.used -= claim.size
        elif claim in (claims := self._claims.get(claim.address, {})):
            del claims[claim]
            self._count(claim, -claim.size)
            if not claims:
                del self._claims[claim.address], self._sizes[claim.address]

    def _count(self, claim: Claim, size: int) -> None:
        self._sizes[claim.address] += size
        self.used += size

    def _choose(self, growing: Claim) -> Claim:
        ((address, _),) = self._sizes.most_common(1)
        claims = self._claims[address]
        oldest = next(iter(claims))
        # One large request does not displace another, whose memory would be free only later.
        are_large = min(oldest.size, growing.size) > _LARGE_BYTES
        return growing if are_large and growing in claims else oldest

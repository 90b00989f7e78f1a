"""Keeps the simulator's own record of which primaries may have acknowledged commits, and with which
standbys.

It decides which losses a cluster must survive, so it calls none of the product's rules. Of the
register it reads only the names and numbers in the sync sets.
"""

from collections.abc import Mapping
from dataclasses import dataclass, replace
from itertools import combinations

from pgregent.core.types.register import NOBODY, Incarnation, Position, Register

UNKNOWN = Position(2**32, 0)
"""This position lies beyond all WAL, and stands for an end of WAL that is not known."""


def records_loss(register: Register, *, after: int) -> bool:
    """Return whether the history has an accepted loss after this term. That is an entry with a
    position and no primary."""
    return any(t.term > after and t.primary == NOBODY and t.start for t in register.terms)


@dataclass(frozen=True)
class Permit:
    """States that the register has allowed the primary `writer` to acknowledge a commit once any
    `k` of `standbys` have it."""

    writer: Incarnation
    k: int
    standbys: tuple[Incarnation, ...]

    @property
    def is_asynchronous(self) -> bool:
        return self.k == 0 and bool(self.standbys)

    def works_without(self, survivors: Mapping[Incarnation, Position]) -> bool:
        """Return whether a commit can have been acknowledged that no survivor has seen."""
        quorums = combinations(self.standbys, self.k)
        return any(survivors.keys().isdisjoint({self.writer, *quorum}) for quorum in quorums)

    def allows_loss(self, survivors: Mapping[Incarnation, Position]) -> bool:
        """Return whether replication is asynchronous, and one of the standbys has survived."""
        return self.is_asynchronous and not survivors.keys().isdisjoint(self.standbys)


@dataclass(frozen=True)
class Ledger:
    """Holds the permits under which commits may have been acknowledged.

    `current` has those of the newest term. `past` has those of earlier terms, each with a position
    beyond which nothing was acknowledged, as an election or a handover has proved.
    """

    current: frozenset[Permit] = frozenset()
    past: tuple[tuple[Permit, Position], ...] = ()

    def with_successor(self, end: Position, *, lossy: bool) -> Ledger:
        """Return the ledger after the choice of a new primary whose WAL ends at `end`. With `lossy`
        it may lack commits of asynchronous primaries, so `end` does not limit those."""
        entries = (*self.past, *((permit, UNKNOWN) for permit in self.current))
        past = ((p, old if lossy and p.is_asynchronous else min(old, end)) for p, old in entries)
        return Ledger(past=tuple(past))

    def with_register(self, register: Register) -> Ledger:
        """Return the ledger after the DCS has stored this register of the newest term."""
        listed = [Permit(rule.primary, rule.k, rule.members) for rule in register.sync_sets]
        past = tuple(entry for entry in self.past if entry[0] in listed)
        ended = {permit for permit, _ in past} - self.current
        return replace(self, current=frozenset({*listed} - ended | {*listed[-1:]}), past=past)

    def doubts(self, survivors: Mapping[Incarnation, Position]) -> list[Permit]:
        """Return the permits under which a commit may have been acknowledged that the survivors
        lack, as far as they can tell from their ends of WAL."""
        unreached = (p for p, end in self.past if all(own < end for own in survivors.values()))
        return [p for p in (*self.current, *unreached) if p.works_without(survivors)]

    def unproved(self, survivors: Mapping[Incarnation, Position]) -> list[Permit]:
        """Return the earlier permits that are in doubt again, because the survivors lack the newest
        proved position. The register has room for only one such position."""
        newest = max((end for _, end in self.past if end != UNKNOWN), default=None)
        if newest is None or any(own >= newest for own in survivors.values()):
            return []
        return [permit for permit, _ in self.past if permit.works_without(survivors)]

"""Finds the records of pg_hba.conf that may take logins from later ones."""

from collections.abc import Collection, Hashable, Iterator, Sequence
from dataclasses import dataclass
from typing import Self

from pgregent.common.utilities.candidates import Candidates, prefix, prefixes
from pgregent.operations.comparison.decisions.setup import Rule
from pgregent.postgres.conf import hba

_NAME_KEYWORDS = frozenset({"all", "sameuser", "samerole", "samegroup"})
_FEW_OUTCOMES = 20
"""With more, it takes too long to look up all other outcomes for each record."""
_OPEN = None
"""In a key, this stands for a field that may match anything."""


@dataclass(frozen=True, slots=True, kw_only=True)
class _Scope:
    """The logins that a record may match."""

    is_local: bool
    names: tuple[frozenset[str], frozenset[str]] = (frozenset(), frozenset())
    """The databases and the roles. An empty set stands for any."""
    network: hba.Network | None = None
    """The clients' addresses. None stands for any."""

    @classmethod
    def of(cls, rule: Rule) -> Self:
        fields = rule.fields
        is_local = hba.is_local(fields)
        if len(fields) < 4:  # A part of the names is hidden.
            return cls(is_local=is_local)
        names = _names(fields[1]), _names(fields[2])
        return cls(is_local=is_local, names=names, network=hba.network(fields))

    def may_overlap(self, other: Self) -> bool:
        """Whether a login may be in both scopes."""
        if self.is_local != other.is_local:
            return False
        for ours, theirs in zip(self.names, other.names, strict=True):
            if ours and theirs and ours.isdisjoint(theirs):
                return False
        return self.network is None or other.network is None or self.network.overlaps(other.network)


def find_hiding(extra: Sequence[Rule], own: Sequence[Rule], wanted: Collection[Rule]) -> list[Rule]:
    """Return the `extra` records that may decide otherwise about a login of a `wanted` record which
    follows them. `own` has all records in their order, each of them once."""
    if not (extra := [rule for rule in extra if not rule.is_for_agents]):
        return []
    position = {rule: at for at, rule in enumerate(own)}
    # The last one first, so that a search can end at the extra record's position.
    targets = [rule for rule in reversed(own) if rule in wanted]
    scopes = {rule: _Scope.of(rule) for rule in (*extra, *targets)}
    lengths = {scope.network.prefixlen for scope in scopes.values() if scope.network}
    candidates = Candidates(_keys(rule, scopes[rule], lengths) for rule in targets)
    outcomes = {rule.outcome for rule in targets}

    def hides(rule: Rule) -> bool:
        differing = (("outcome", other) for other in outcomes if other != rule.outcome)
        narrow = list(_conditions(scopes[rule], lengths))
        by_outcome = [differing] if not narrow or len(outcomes) <= _FEW_OUTCOMES else []
        for at in candidates.meeting(*narrow, *by_outcome):
            later = targets[at]
            if position[later] < position[rule]:
                break
            if later.outcome != rule.outcome and scopes[rule].may_overlap(scopes[later]):
                return True
        return False

    return list(filter(hides, extra))


def _keys(rule: Rule, scope: _Scope, lengths: Collection[int]) -> Iterator[Hashable]:
    """Yield the keys under which a record can be looked up."""
    yield "outcome", rule.outcome
    for at, names in enumerate(scope.names):
        yield from ((at, name) for name in names or [_OPEN])
    if network := scope.network:
        yield "is", prefix(network)
        yield from (("within", one) for one in prefixes(network, lengths))
    else:
        yield "is", _OPEN


def _conditions(scope: _Scope, lengths: Collection[int]) -> Iterator[list[Hashable]]:
    """Yield lists of keys. A record that may overlap this scope has a key of each list."""
    for at, names in enumerate(scope.names):
        if names:
            yield [(at, name) for name in (*names, _OPEN)]
    if network := scope.network:
        around = (*prefixes(network, lengths), _OPEN)
        yield [("within", prefix(network)), *(("is", one) for one in around)]


def _names(field: hba.Field) -> frozenset[str]:
    """Return the databases or the roles in a field; none if others may match too."""
    if any(token.is_keyword(*_NAME_KEYWORDS) or token.is_indirect for token in field):
        return frozenset()
    return frozenset(token.text for token in field)

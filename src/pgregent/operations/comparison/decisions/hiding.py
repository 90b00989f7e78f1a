"""Finds the records of pg_hba.conf that may take logins from later ones."""

import ipaddress
from collections.abc import Collection, Hashable, Iterator, Sequence

from pgregent.common.utilities.candidates import Candidates, prefix, prefixes
from pgregent.operations.comparison.decisions.setup import Rule

Network = ipaddress.IPv4Network | ipaddress.IPv6Network
_NAME_KEYWORDS = frozenset({"all", "sameuser", "samerole", "samegroup"})
_FEW_OUTCOMES = 20
"""With more, it takes too long to look up all other outcomes for each record."""
_OPEN = None
"""In a key, this stands for a field that may match anything."""


def find_hiding(extra: Sequence[Rule], own: Sequence[Rule], wanted: Collection[Rule]) -> list[Rule]:
    """Return the `extra` records that may decide otherwise about a login of a `wanted` record which
    follows them. `own` has all records in their order, each of them once."""
    if not (extra := [rule for rule in extra if not rule.is_for_agents]):
        return []
    position = {rule: at for at, rule in enumerate(own)}
    # The last one first, so that a search can end at the extra record's position.
    targets = [rule for rule in reversed(own) if rule in wanted]
    lengths = {found.prefixlen for rule in (*extra, *targets) if (found := _network(rule))}
    candidates = Candidates(_keys(rule, lengths) for rule in targets)
    outcomes = {rule.outcome for rule in targets}

    def hides(rule: Rule) -> bool:
        differing = (("outcome", other) for other in outcomes if other != rule.outcome)
        narrow = list(_conditions(rule, lengths))
        by_outcome = [differing] if not narrow or len(outcomes) <= _FEW_OUTCOMES else []
        for at in candidates.meeting(*narrow, *by_outcome):
            later = targets[at]
            if position[later] < position[rule]:
                break
            if later.outcome != rule.outcome and _may_overlap(rule, later):
                return True
        return False

    return list(filter(hides, extra))


def _keys(rule: Rule, lengths: Collection[int]) -> Iterator[Hashable]:
    yield "outcome", rule.outcome
    for at in (1, 2):
        yield from ((at, name) for name in _names(rule, at) or [_OPEN])
    if network := _network(rule):
        yield "is", prefix(network)
        yield from (("within", one) for one in prefixes(network, lengths))
    else:
        yield "is", _OPEN


def _conditions(rule: Rule, lengths: Collection[int]) -> Iterator[list[Hashable]]:
    """Yield lists of keys. A record that may overlap this one has a key of each list."""
    for at in (1, 2):
        if names := _names(rule, at):
            yield [(at, name) for name in (*names, _OPEN)]
    if network := _network(rule):
        around = (*prefixes(network, lengths), _OPEN)
        yield [("within", prefix(network)), *(("is", one) for one in around)]


def _may_overlap(one: Rule, other: Rule) -> bool:
    """False if no login can match both records."""
    if (one.text.split()[0] == "local") != (other.text.split()[0] == "local"):
        return False
    for at in (1, 2):
        names = _names(one, at)
        others = _names(other, at)
        if names and others and set(names).isdisjoint(others):
            return False
    first = _network(one)
    second = _network(other)
    return first is None or second is None or first.overlaps(second)


def _field(rule: Rule, at: int) -> str:
    """Return a field of the record; "" if that is not certain."""
    fields = rule.text.split()
    return "" if '"' in rule.text or len(fields) < 4 else fields[at]


def _names(rule: Rule, at: int) -> list[str]:
    """Return the databases (field 1) or the roles (2) of a record; none if others may match."""
    names = _field(rule, at).split(",")
    is_open = any(not n or n in _NAME_KEYWORDS or n.startswith(("+", "/")) for n in names)
    return [] if is_open else names


def _network(rule: Rule) -> Network | None:
    address = _field(rule, 3)
    if "/" not in address:
        return None
    try:
        return ipaddress.ip_network(address, False)
    except ValueError:
        return None

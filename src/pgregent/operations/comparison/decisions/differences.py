"""Finds what would change for clients if one server took over from another."""

from collections.abc import Collection, Iterable, Iterator, Sequence
from dataclasses import dataclass, replace
from itertools import groupby, pairwise

from pgregent.common.utilities.parameter_names import is_tuning
from pgregent.operations.comparison.decisions.setup import HBA, IDENT, Rule, Rules, Setup
from pgregent.postgres.conf import hba


@dataclass(frozen=True, slots=True, kw_only=True)
class Difference:
    """`name` is a parameter, HBA or IDENT. The records of the latter two are those that the
    successor lacks, those that only it has, and a pair that it has in the opposite order."""

    name: str
    is_tuning: bool = False
    missing: tuple[Rule, ...] = ()
    extra: tuple[Rule, ...] = ()
    swapped: tuple[Rule, ...] = ()

    @property
    def is_access(self) -> bool:
        return self.name in (HBA, IDENT)


def compare(primary: Setup, successor: Setup, hosts: Collection[str] = ()) -> list[Difference]:
    """Return the differences. `hosts` are the members' addresses: a member needs no record that
    admits its own agent from afar, so the records for agents on these hosts may differ."""
    if primary.key_id != successor.key_id:  # The cluster's key is being changed.
        primary = _without_digests(primary)
        successor = _without_digests(successor)
    access = (
        compare_rules(HBA, primary.hba.records, successor.hba.records, hosts),
        compare_rules(IDENT, primary.ident.records, successor.ident.records, hosts),
    )
    return [*_compare_parameters(primary, successor), *filter(None, access)]


def _without_digests(setup: Setup) -> Setup:
    def blank(rules: Rules) -> Rules:
        records = (replace(one, digest=one.digest and "?") for one in rules.records)
        return replace(rules, records=tuple(records))

    digests = dict.fromkeys(setup.digests, "?")
    return replace(setup, digests=digests, hba=blank(setup.hba), ident=blank(setup.ident))


def _compare_parameters(primary: Setup, successor: Setup) -> Iterator[Difference]:
    theirs = {**primary.values, **primary.digests}
    own = {**successor.values, **successor.digests}
    for name in sorted(theirs.keys() | own.keys()):
        if theirs.get(name) == own.get(name):
            continue
        is_set = name in primary.sources or name in successor.sources
        if name in theirs and name in own:
            # The defaults of tuning parameters follow from other parameters, or from the host.
            counts = is_set or not is_tuning(name)
        else:
            # Another minor version has other parameters, and a library brings its defaults along.
            counts = is_set and "." in name
        if counts:
            yield Difference(name=name, is_tuning=is_tuning(name))


def compare_rules(
    name: str, primary: Iterable[Rule], successor: Iterable[Rule], hosts: Collection[str]
) -> Difference | None:
    theirs = _effective(primary, hosts)
    own = _effective(successor, hosts)
    missing = tuple(rule for key, rule in theirs.items() if key not in own)
    extra = tuple(rule for key, rule in own.items() if key not in theirs)
    in_their_order = [rule for key, rule in theirs.items() if key in own]
    swapped = _first_swap(in_their_order, [theirs[key] for key in own if key in theirs])
    if not (missing or extra or swapped):
        return None
    return Difference(name=name, missing=missing, extra=extra, swapped=swapped)


def _effective(rules: Iterable[Rule], hosts: Collection[str]) -> dict[tuple[str, str], Rule]:
    """Return the records in their order. A repeated one never matches, and is left out."""
    compared = (rule for rule in rules if not rule.is_for_agent_on(hosts))
    return {(rule.text, rule.digest): rule for rule in compared}


def _first_swap(theirs: Sequence[Rule], own: Sequence[Rule]) -> tuple[Rule, ...]:
    """Return two records whose order differs, and may decide about a login."""
    if theirs == own:
        return ()
    position = {rule: at for at, rule in enumerate(own)}
    for is_local in (True, False):
        same_way_in = (rule for rule in theirs if hba.is_local(rule.fields) == is_local)
        # Only among neighbors with one outcome may the order differ.
        runs = (list(run) for _, run in groupby(same_way_in, lambda rule: rule.outcome))
        for earlier, later in pairwise(runs):
            first = max(earlier, key=position.__getitem__)
            second = min(later, key=position.__getitem__)
            if position[first] > position[second]:
                return first, second
    return ()

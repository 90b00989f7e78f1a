"""Decides which collations other programs or libraries would break. It uses no I/O."""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass

from pgregent.postgres.collations.model import Collation, Definition, Tried


@dataclass(frozen=True, slots=True, kw_only=True)
class CollationChange:
    """A collation whose indexes or partitions were ordered by the version `old`."""

    collation: Collation
    old: str
    new: str

    def __str__(self) -> str:
        one = self.collation
        kinds = (("indexes", one.indexes), ("partition keys of", one.partitioned))
        affected = "; ".join(f"{kind} {objects}" for kind, objects in kinds if objects.count)
        return f"{one}, from version {self.old or 'none'} to {self.new or 'none'}: {affected}"


@dataclass(frozen=True, slots=True, kw_only=True)
class Comparison:
    changed: tuple[CollationChange, ...] = ()
    unusable: tuple[tuple[Collation, str], ...] = ()
    """The collations that the other server cannot use, each with the reason."""
    unknown: tuple[Collation, ...] = ()
    """Those that order data, and whose versions cannot be compared."""


def compare(
    collations: Iterable[Collation], tried: Mapping[Definition, Tried], *, since_built: bool = False
) -> Comparison:
    """Compare the running server's versions with those that were `tried` on another one. With
    `since_built`, a recorded version counts too, so that an earlier change is found as well."""
    changed: list[CollationChange] = []
    unusable: list[tuple[Collation, str]] = []
    unknown: list[Collation] = []
    for one in collations:
        there = tried[one.definition]
        if there.error:
            unusable.append((one, there.error))
        elif not one.orders_data:
            continue
        elif since_built and one.recorded not in ("", there.version):
            changed.append(CollationChange(collation=one, old=one.recorded, new=there.version))
        elif one.is_unknown or not (one.actual or there.version):
            unknown.append(one)
        elif one.actual != there.version:
            changed.append(CollationChange(collation=one, old=one.actual, new=there.version))
    return Comparison(changed=tuple(changed), unusable=tuple(unusable), unknown=tuple(unknown))

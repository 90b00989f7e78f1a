"""Decides what the new programs and their collations mean for this member's indexes. It uses no
I/O."""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace

from pgregent.member.health.findings import Finding
from pgregent.member.health.obstacles import note
from pgregent.operations.upgrade.check.report import ChangedCollation, SortOrders
from pgregent.operations.upgrade.policy import blocker
from pgregent.postgres.collations import changes
from pgregent.postgres.collations.changes import CollationChange
from pgregent.postgres.collations.in_use import NAMED
from pgregent.postgres.collations.model import Affected, Collation, Definition, Tried

FULLY_NAMED = 50
"""The changed collations after this many name only one index each."""
_NO_COLLATION = '"PostgreSQL itself"'
_QUESTION = (
    "the new programs may sort text differently, so that indexes would miss rows: use "
    "`pgregent upgrade` of this agent's release, which names them"
)


def judge(
    collations: Sequence[Collation],
    tried: Mapping[Definition, Tried],
    *,
    is_major: bool,
    is_standby: bool,
    affected: Sequence[Affected] = (),
    running: int = 0,
) -> SortOrders:
    """Return the sort orders that the new programs change. An earlier change counts only for a
    major upgrade, because that erases PostgreSQL's record of it. A standby that returns to the
    recorded version has had the primary's order all along. `running` is the server's
    server_version_num."""
    found = [
        change
        for change in changes.compare(collations, tried, since_built=is_major).changed
        if not (is_standby and change.new == change.collation.recorded)
    ]
    found[FULLY_NAMED:] = map(_shortened, found[FULLY_NAMED:])
    changed = [_describe(one.collation, str(one), one.new, is_major) for one in found]
    changed += (
        _describe(one, "", new, is_major)
        for one in collations
        if not one.orders_data and one.recorded not in ("", new := tried[one.definition].version)
    )
    changed += (
        _describe_affected(one, running, named=NAMED if number < FULLY_NAMED else 1)
        for number, one in enumerate(affected)
    )
    ordering = (one.definition for one in collations if one.orders_data)
    return SortOrders(
        versions={str(definition): tried[definition].version for definition in ordering},
        changed=changed,
        question=_QUESTION if found or affected else "",
        has_release_changes=True,
    )


def remarks(
    collations: Sequence[Collation], tried: Mapping[Definition, Tried]
) -> Iterator[Finding]:
    """Report the collations that the new programs lack, and those that cannot be compared."""
    comparison = changes.compare(collations, tried)
    users: dict[str, list[Collation]] = {}
    for collation, error in comparison.unusable:
        users.setdefault(error, []).append(collation)
    for error, found in users.items():
        yield blocker(f"the new programs could not use {_first_of(found)}: {error}")
    if found := comparison.unknown:
        yield note(
            f"PostgreSQL has no version for {_first_of(found)}, so its sort order was not "
            "compared: rebuild its indexes if the C library has changed since they were built"
        )
    if found := [one for one in collations if one.stand_in and one.orders_data]:
        yield note(
            f"PostgreSQL 14 records no version for {_first_of(found)}, so that of "
            f"{found[0].stand_in} was compared: also rebuild the indexes if the C library has "
            "changed before an earlier pg_upgrade"
        )


def _first_of(collations: Sequence[Collation]) -> str:
    more = len(collations) - 1
    return f"the {collations[0]}" + (f" and {more} more" if more else "")


def _shortened(change: CollationChange) -> CollationChange:
    one = change.collation
    indexes, tables = (replace(o, names=o.names[:1]) for o in (one.indexes, one.partitioned))
    return replace(change, collation=replace(one, indexes=indexes, partitioned=tables))


def _describe(one: Collation, text: str, new: str, is_major: bool) -> ChangedCollation:
    return ChangedCollation(
        database=one.database,
        name=one.name,
        text=text,
        index_count=one.indexes.count,
        indexes=list(one.indexes.names),
        has_partitions=one.partitioned.count > 0,
        # PostgreSQL refuses to change between a version and none.
        refresh=_refresh(one, is_major) if one.recorded and new else "",
    )


def _describe_affected(one: Affected, running: int, *, named: int) -> ChangedCollation:
    indexes = tuple(one.indexes.values())
    return ChangedCollation(
        database=one.database,
        name=_NO_COLLATION,
        text=one.describe(named),
        index_count=len(indexes),
        indexes=list(indexes[:named]),
        has_partitions=bool(one.partitioned),
        refresh="",
        built_by=running,
        unrepaired=[
            *(f"column {name}" for name in one.columns),
            *(f"partition key of {name}" for name in one.partitioned),
        ],
    )


def _refresh(one: Collation, is_major: bool) -> str:
    if name := one.name or ("" if is_major else one.stand_in):
        return f"ALTER COLLATION {name} REFRESH VERSION"
    quoted = one.database.replace('"', '""')
    return f'ALTER DATABASE "{quoted}" REFRESH COLLATION VERSION'

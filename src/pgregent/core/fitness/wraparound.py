"""When a database is close to the wraparound of transaction IDs or multixact IDs."""

from dataclasses import dataclass

OLD_ID = 1_500_000_000
CRITICAL_ID = 2_000_000_000
"""The ages at which an unfrozen transaction or multixact ID counts as old, and as critical.
PostgreSQL stops assigning IDs shortly before an age of 2^31."""


@dataclass(frozen=True, slots=True, kw_only=True)
class OldestId:
    """The database with the oldest unfrozen transaction ID or multixact ID, and that ID's age."""

    kind: str
    database: str
    age: int


def describe_age(oldest: OldestId, step: int = 10**6) -> str:
    """The warning about an old ID, with its age rounded down to a multiple of `step`."""
    return (
        f'the oldest {oldest.kind} in database "{oldest.database}" has an age of at least '
        f"{oldest.age // step * step // 10**6} million; writes fail at about 2144 million"
    )

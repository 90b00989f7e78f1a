"""Decides which acknowledged rows a cluster with asynchronous replication may lose."""

from collections.abc import Iterable, Set

from pgregent.operations.drill.history import Attempt
from tests.rigs.cluster.checkers.rows import acknowledged


def lawfully_lost(history: Iterable[Attempt], keys: Set[int], lossy: Set[int]) -> set[int]:
    """Return the keys of the missing rows that were the last commits of a `lossy` timeline, whose
    next primary has announced a loss. `keys` are the rows that exist."""
    acks = [ack for ack in acknowledged(history) if ack.timeline in lossy]
    last_kept = {a.timeline: a.start for a in sorted(acks, key=lambda a: a.start) if a.key in keys}
    return {a.key for a in acks if a.key not in keys and a.end >= last_kept.get(a.timeline, a.end)}

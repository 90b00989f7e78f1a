"""Compares the rows in the table with the results that the clients received."""

from collections import Counter
from collections.abc import Iterable
from dataclasses import dataclass

from pgregent.operations.drill.history import Attempt

LOST = "acknowledged and lost"
REPEATED = "duplicated"


@dataclass(frozen=True, slots=True)
class Violation:
    """A row that is missing, duplicated, or should not exist."""

    kind: str
    """`LOST`, `REPEATED`, or the description of an unexpected row."""
    what: object

    def __str__(self) -> str:
        return f"{self.kind}: {self.what}"


def lost_or_repeated(history: Iterable[Attempt], keys: Iterable[int]) -> list[Violation]:
    """Return the violations in a table that contains these keys.

    An acknowledged row must exist exactly once, a row in doubt at most once, and no other row may
    exist.
    """
    counts = Counter(keys)
    found: list[Violation] = []
    known: set[int] = set()
    for attempt in history:
        known.add(attempt.key)
        count = counts[attempt.key]
        if attempt.outcome == "ok" and count == 0:
            found.append(Violation(LOST, attempt))
        if attempt.outcome == "fail" and count:
            found.append(Violation("reported as failed, but committed", attempt))
        if count > 1:
            found.append(Violation(REPEATED, attempt))
    return found + [Violation("never written", key) for key in counts if key not in known]

"""Compares the rows in a table with what the clients were told.

`pgregent drill` does the same, but a test must not rely on the product's own verdict.
"""

from collections import Counter
from collections.abc import Iterable

from pgregent.operations.drill.history import Attempt
from pgregent.operations.drill.verdict import LOST, REPEATED, Violation


def acknowledged(history: Iterable[Attempt]) -> list[Attempt]:
    """Return the acknowledged attempts in the order of their acknowledgement."""
    return sorted((a for a in history if a.outcome == "ok"), key=lambda a: a.end)


def lost_or_repeated(history: Iterable[Attempt], keys: Iterable[int]) -> list[Violation]:
    """Return the violations in a table with these keys. An acknowledged row must exist exactly
    once, a row in doubt at most once, and no other row may exist."""
    attempts, rows = list(history), Counter(keys)
    failed = (a for a in attempts if a.outcome == "fail")
    unknown = rows.keys() - {a.key for a in attempts}
    return [
        *(Violation(LOST, a) for a in acknowledged(attempts) if a.key not in rows),
        *(Violation("reported as failed, but committed", a) for a in failed if a.key in rows),
        *(Violation(REPEATED, a) for a in attempts if rows[a.key] > 1),
        *(Violation("never written", key) for key in sorted(unknown)),
    ]

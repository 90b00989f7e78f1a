"""A mutant is one small bug, together with the test that must catch it."""

from dataclasses import dataclass


@dataclass(frozen=True, slots=True)
class Mutant:
    """A change of `file` (below src/pgregent) that takes `new` for `old`, which is there once."""

    name: str
    file: str
    old: str
    new: str
    why: str
    """The consequence of the bug."""
    caught_by: str
    """A test's node id."""
    says: str
    """Part of the catcher's assertion message; the invariant's name if one is violated."""
    breaks_safety: bool = True
    """Whether the bug can lose a commit, allow two primaries, defeat fencing or destroy data."""
    needs: str = ""
    """The catcher's mark `needs`, if it has one."""

    def applied_to(self, source: str) -> str:
        """Raises ValueError unless `old` is in the source exactly once."""
        if (count := source.count(self.old)) != 1:
            raise ValueError(f"{self.file} has the mutant's text {count} times, expected once")
        return source.replace(self.old, self.new)

"""How long failed work pauses before its next attempt."""

from dataclasses import dataclass


@dataclass(frozen=True, slots=True)
class Backoff:
    """A pause of `first` seconds after each of the first `steady` failures, which then doubles with
    each failure, up to `limit`."""

    first: float
    limit: float
    steady: int = 1

    def pause(self, failures: int) -> float:
        """Seconds to wait after this many failures in a row."""
        doublings = min(max(0, failures - self.steady), 30)
        return min(self.limit, self.first * (1 << doublings))


@dataclass(slots=True)
class Retry:
    """One kind of work whose last attempt has failed."""

    target: object
    """The member, sync set or upgrade that the attempts were for."""
    since: float
    """When the first of these attempts failed."""
    lasted: float = 0.0
    """Seconds from then to the last failure."""
    error: str = ""
    failures: int = 0
    """The failures since the pauses were last reset."""
    due: float = 0.0
    due_epoch: float = 0.0
    """The time of the next attempt, and the same by the wall clock."""
    earliest: float = 0.0
    """What `due` becomes at a reset."""
    wanted_at: float = float("-inf")
    """When the work was last waiting for its pause to end, or running."""

"""What an agent knows of its work for a fast new primary. No decision may depend on it."""

from dataclasses import dataclass


@dataclass(frozen=True, slots=True, kw_only=True)
class WarmupStatus:
    warm_bytes: int = 0
    """How much of the primary's map this member has loaded in its last round."""
    cache_note: str = ""
    """Why the cache cannot be warm."""
    cache_failure: str = ""

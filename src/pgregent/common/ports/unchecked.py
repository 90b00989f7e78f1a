"""Describes a check that `pgregent doctor` could not carry out."""

from dataclasses import dataclass


@dataclass(frozen=True, slots=True, kw_only=True)
class Unchecked:
    """Something that could not be examined, and why."""

    what: str
    why: str
    is_postponed: bool = False
    """Whether only the time was too short for something unsuspected, which later runs check."""

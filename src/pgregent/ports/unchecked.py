"""Describes a check that `pgregent doctor` could not carry out."""

from dataclasses import dataclass


@dataclass(frozen=True, slots=True, kw_only=True)
class Unchecked:
    """Something that could not be examined, and why."""

    what: str
    why: str

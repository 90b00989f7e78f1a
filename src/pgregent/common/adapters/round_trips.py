"""The round trips to other members' hosts, as measured on the peer channel's connections."""

from collections.abc import Collection

LONGEST_S = 0.5
"""A longer measurement shows a passing fault, not the distance."""

_members: dict[str, tuple[str, float]] = {}


def note(member: str, address: str, seconds: float) -> None:
    """Remember the round trip to the IP address of a member's agent."""
    _members[member] = address, min(seconds, LONGEST_S)


def forget(member: str) -> None:
    _members.pop(member, None)


def seconds_to(addresses: Collection[str]) -> float:
    """Return the round trip to a host with these addresses. If no agent is known there (PostgreSQL
    may use another network), return the longest to any member."""
    there = [seconds for address, seconds in _members.values() if address in addresses]
    return max(there) if there else longest()


def longest() -> float:
    """Return the longest round trip to any member."""
    return max((seconds for _, seconds in _members.values()), default=0.0)

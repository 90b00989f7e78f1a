"""Decides which of the primary's blocks a member reads. All sizes are bytes, by their heat."""

from collections.abc import Mapping
from enum import IntEnum

_WARM = 0.95
"""A cache is warm with this share of the blocks for which it has room."""
_NEGLIGIBLE = 0.1


class Heat(IntEnum):
    """The order in which blocks are loaded."""

    SHARED_BUFFERS = 0
    LASTING = 1
    """Cached in two surveys in a row."""
    RECENT = 2
    """Perhaps only a backup, a vacuum or a sequential scan has read them."""


Sizes = Mapping[Heat, int]


def choose_wanted(listed: Sizes, most_recent: float) -> dict[Heat, int]:
    """Return the part of a map that is worth loading. Recent blocks are, if they are a good part of
    the primary's cache, but no more than `most_recent`. More are probably those of a scan."""
    takes_recent = _NEGLIGIBLE * sum(listed.values()) < listed[Heat.RECENT] <= most_recent
    return {heat: listed[heat] for heat in Heat if heat is not Heat.RECENT or takes_recent}


def plan_reads(wanted: Sizes, cached: Sizes, room: int, *, is_urgent: bool) -> dict[Heat, int]:
    """Return how much may be read of each heat that needs reading, the hottest first.

    Hotter blocks get the room first. Within a heat, the blocks that are cached keep their room, so
    that those of a dump only get what is left.
    """
    quotas: dict[Heat, int] = {}
    for heat in sorted(wanted):
        fitting = min(wanted[heat], room)
        if cached[heat] < (_WARM * fitting if is_urgent else fitting):
            quotas[heat] = room - cached[heat]
        room -= fitting
    return quotas


def explain_lack_of_room(wanted: int, room: int, *, has_readers: bool) -> str:
    """Say if less than half of the primary's cache fits. All of it never fits an equal standby."""
    if room >= wanted / 2:
        return ""
    beside = " beside what its clients read" if has_readers else ""
    return f"only {room >> 20} of the primary's {wanted >> 20} MB fit{beside}"


def first_blocks(blocks: int, most: int) -> int:
    """Return at most so many of a set of blocks, from the beginning of the file."""
    while (surplus := blocks.bit_count() - most) > 0:
        blocks &= (1 << (blocks.bit_length() - surplus)) - 1
    return blocks

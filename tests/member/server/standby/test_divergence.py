"""Tests finding the point at which a standby's WAL diverges from the upstream cluster's
timelines."""

import pytest

from pgregent.core.types.register import Position
from pgregent.member.server.standby.divergence import divergence_point


def _history(*forks: int) -> bytes:
    """The history file of a timeline whose ancestors ended there."""
    lines = (f"{number}\t0/{fork:X}\tno reason\n" for number, fork in enumerate(forks, 1))
    return "".join(lines).encode()


@pytest.mark.parametrize(
    ("end", "ours", "timeline", "theirs", "left"),
    [
        (Position(1, 90), b"", 1, b"", 0),
        (Position(1, 90), b"", 2, _history(100), 0),
        (Position(1, 150), b"", 2, _history(100), 100),
        (Position(2, 150), _history(100), 2, _history(100), 0),
        (Position(2, 150), _history(110), 2, _history(100), 100),
        (Position(2, 150), _history(100), 1, b"", 100),
        (Position(2, 150), _history(100), 3, _history(100, 140), 140),
        (Position(2, 150), b"", 3, _history(100, 160), 0),
    ],
)
def test_the_point_of_divergence_from_the_upstream_cluster(
    end: Position, ours: bytes, timeline: int, theirs: bytes, left: int
) -> None:
    assert divergence_point(end, ours, timeline, theirs) == left


def test_timelines_of_the_same_number_may_be_different_ones() -> None:
    theirs = b"1\t0/64\tno reason\n17\t0/96\tno reason\n"
    assert divergence_point(Position(2, 150), _history(100), 18, theirs) == 100

"""Tests that the pauses of periodic work end together, so that they share a wake-up."""

from math import inf
from types import SimpleNamespace

import pytest

from pgregent.common.utilities import asyncio_tasks


@pytest.mark.parametrize(
    ("at", "seconds", "pause"),
    [(10.25, 1, 0.75), (10.75, 1, 1.25), (10.25, 30, 29.75), (10.25, 0.5, 0.5), (10.25, inf, inf)],
)
def test_a_long_pause_ends_at_the_nearest_whole_second(
    monkeypatch: pytest.MonkeyPatch, at: float, seconds: float, pause: float
) -> None:
    monkeypatch.setattr(asyncio_tasks, "time", SimpleNamespace(monotonic=lambda: at))
    assert asyncio_tasks.aligned(seconds) == pause

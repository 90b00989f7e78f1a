"""Replays the stored tapes of simulator runs that once failed. Each must pass now."""

from pathlib import Path

import pytest

from tests.rigs.sim.schedule import replay
from tests.rigs.sim.tapefile import REGRESSIONS, load


@pytest.mark.parametrize("path", sorted(REGRESSIONS.glob("*.json")), ids=lambda path: path.stem)
@pytest.mark.slow
def test_a_stored_tape_passes(path: Path) -> None:
    tape, shows = load(path)
    assert shows, "it has to say what it once showed"
    outcome = replay(tape)
    assert not outcome.problem, f"{outcome.problem}\n{outcome.transcript[-6000:]}"

"""Tests how the results of many schedules are added up, also across processes."""

import signal
from collections import Counter

import pytest

from tests.rigs.sim import pool
from tests.rigs.sim.phases import PHASES
from tests.rigs.sim.pool import play_all, play_on_all_cores
from tests.rigs.sim.schedule import FAULTS
from tests.rigs.sim.tally import Tally

pytestmark = pytest.mark.slow


def test_two_processes_count_what_one_does_until_ctrl_c(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(pool, "CHUNK", 1)
    parts = play_on_all_cores(range(2, 1000), jobs=2, seconds=None)
    together, alone = next(parts), play_all(range(2, 4))
    together.add(next(parts))
    signal.raise_signal(signal.SIGINT)
    with pytest.raises(KeyboardInterrupt):
        next(parts)
    assert together.cpu_s > 0
    together.cpu_s = alone.cpu_s
    assert together == alone


def test_no_schedule_starts_after_the_time_limit() -> None:
    assert not [*play_on_all_cores(range(1, 100), jobs=2, seconds=0.0)]


def test_an_exception_in_the_simulator_counts_as_a_failure(monkeypatch: pytest.MonkeyPatch) -> None:
    def play(seed: int, theme: str) -> None:
        raise KeyError(seed)

    monkeypatch.setattr("tests.rigs.sim.pool.play", play)
    assert play_all(range(3, 5)).failures == {3: "raised KeyError(3)", 4: "raised KeyError(4)"}


def test_faults_and_phases_that_never_occurred_are_named() -> None:
    tally = Tally(fault_counts=Counter(FAULTS), phase_counts=Counter(PHASES))
    assert tally.missing() == []
    del tally.fault_counts["kill node"], tally.phase_counts["promotion"]
    assert tally.missing() == ["kill node", "while there was: promotion"]

"""Plays a few random schedules. They also catch mutants, which shows that schedules find bugs."""

import pytest

from tests.rigs.sim import successors
from tests.rigs.sim.outages import ACCEPTS, REMEDIES
from tests.rigs.sim.schedule import SUCCESSORS, Outcome, play, replay
from tests.rigs.sim.tape import Choice, Strike, Tape


@pytest.mark.slow
def test_false_alarms_break_no_invariant() -> None:
    for seed in range(1, 11):
        problem = play(seed, "false alarms").problem
        assert not problem, f"seed {seed}: {problem}"


@pytest.mark.slow
@pytest.mark.parametrize("fault", successors.FAULTS)
def test_a_lost_successor_breaks_no_invariant(fault: str) -> None:
    for seed in range(1, 7):
        choices: dict[str, Choice] = {"theme": SUCCESSORS, "seconds": 6.0}
        problem = replay(Tape(seed, choices, (Strike(0.0, fault, seed),))).problem
        assert not problem, f"seed {seed}: {problem}"


@pytest.mark.slow
@pytest.mark.parametrize("remedy", REMEDIES, ids=["accept", "repair"])
def test_the_remedy_of_why_ends_an_outage(remedy: str) -> None:
    outcomes: list[Outcome] = []
    for seed in range(1, 4):
        choices: dict[str, Choice] = {"nodes": 3, "core": True, "too few": True}
        choices["operator accepts a loss"] = remedy == ACCEPTS
        outcomes.append(outcome := replay(Tape(seed, choices, ())))
        assert not outcome.problem, f"seed {seed}: {outcome.problem}"
    assert any(outcome.struck[remedy] for outcome in outcomes)

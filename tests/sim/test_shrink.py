"""Shrinking keeps the necessary faults, the violated invariant, and the time limit."""

import time
from pathlib import Path

import pytest

from tests.sim import mutants
from tests.sim.schedule import play, replay
from tests.sim.shrink import kind_of, shrink
from tests.sim.tape import Choice, Strike, Tape
from tests.sim.tapefile import load, save

STRIKES = tuple(Strike(100 + n / 7, "kill node", n) for n in range(20))
CHOICES: dict[str, Choice] = {"nodes": 5, "pace": 0.2, "longest": 8.0}


def _seeds(tape: Tape) -> set[int]:
    return {s.seed for s in tape.strikes or ()}


def test_only_the_necessary_faults_remain() -> None:
    def shows(tape: Tape) -> str:
        needed = {3, 11, 12} <= _seeds(tape) and tape.choices.get("pace") == 0.2
        return "S1: lost" if needed else ""

    tape, problem = shrink(Tape(1, CHOICES, STRIKES), 60.0, shows)
    assert problem == "S1: lost"
    assert _seeds(tape) == {3, 11, 12} and tape.choices == {"pace": 0.2}
    assert [s.at for s in tape.strikes or ()] == [100.4, 101.6, 101.7]


def test_the_theme_stays() -> None:
    given = Tape(1, {**CHOICES, "theme": "standby cluster"}, STRIKES)
    tape, _ = shrink(given, 60.0, lambda _: "S1: lost")
    assert tape.choices == {"theme": "standby cluster"}


def test_another_invariant_is_another_problem() -> None:
    def shows(tape: Tape) -> str:
        return "S1: lost" if 5 in _seeds(tape) else "the register is not settled"

    tape, problem = shrink(Tape(1, {}, STRIKES), 60.0, shows)
    assert problem == "S1: lost" and _seeds(tape) == {5}
    assert kind_of("the register is not settled") == "L1" and kind_of("") == ""


def test_other_delays_may_reproduce_the_failure() -> None:
    def shows(tape: Tape) -> str:
        return "S2: two" if len(_seeds(tape)) >= 10 or tape.noise == 2 else ""

    tape, _ = shrink(Tape(1, {}, STRIKES), 60.0, shows)
    assert tape.noise == 2 and not tape.strikes


def test_a_passing_tape_is_unchanged() -> None:
    tape = Tape(1, CHOICES, STRIKES)
    assert shrink(tape, 60.0, lambda _: "") == (tape, "")


def test_shrinking_keeps_its_time_limit() -> None:
    played: list[Tape] = []

    def shows(tape: Tape) -> str:
        played.append(tape)
        time.sleep(0.02)
        return "S1: lost" if len(_seeds(tape)) > 18 else ""

    tape, _ = shrink(Tape(1, CHOICES, STRIKES), 0.3, shows)
    # The first is played before the time begins, and the last may begin at its end.
    assert len(played) <= 0.3 / 0.02 + 2 and len(_seeds(tape)) >= 19


def _size(tape: Tape) -> int:
    return len(tape.strikes or ()) + len(tape.choices)


@pytest.mark.slow
def test_an_injected_bug_shrinks_to_a_short_tape(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    """Replayed from a file, the tape fails with the bug and passes without it."""
    with monkeypatch.context() as patch:
        mutants.no_barrier(patch)
        outcomes = (play(seed, "crashes") for seed in (mutants.NO_BARRIER_SEED, *range(1, 200)))
        found = next(o for o in outcomes if o.problem.startswith("S"))
        # How far it gets in a time is the machine's matter.
        shorter = (shrink(found.tape, seconds) for seconds in (10.0, 40.0, 160.0))
        tape, problem = next(s for s in shorter if _size(s[0]) < _size(found.tape))
        save(tape, tmp_path / "tape.json", problem)
        kept, _ = load(tmp_path / "tape.json")
        assert replay(kept).problem == problem
        assert kind_of(problem) == kind_of(found.problem)
    assert not replay(kept).problem

"""Tests that shrinking a failing tape keeps the necessary faults and the violated invariant, and
ends within its time limit."""

from types import SimpleNamespace

import pytest

from tests.rigs.sim.shrink import kind_of, shrink
from tests.rigs.sim.tape import Choice, Strike, Tape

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


def test_shrinking_keeps_its_time_limit(monkeypatch: pytest.MonkeyPatch) -> None:
    played: list[Tape] = []
    # Each replay takes one second of this clock.
    monkeypatch.setattr(
        "tests.rigs.sim.shrink.time", SimpleNamespace(monotonic=lambda: len(played))
    )

    def shows(tape: Tape) -> str:
        played.append(tape)
        return "S1: lost" if len(_seeds(tape)) > 18 else ""

    tape, _ = shrink(Tape(1, CHOICES, STRIKES), 15.0, shows)
    # The first is played before the time begins.
    assert len(played) == 16 and len(_seeds(tape)) >= 19

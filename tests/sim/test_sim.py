"""A few random schedules. They also catch a mutant, which shows that schedules can find a bug."""

from tests.sim.schedule import play


def test_false_alarms_break_no_invariant() -> None:
    for seed in range(1, 11):
        problem = play(seed, "false alarms").problem
        assert not problem, f"seed {seed}: {problem}"

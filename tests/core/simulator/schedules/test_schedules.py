"""Plays the simulator's schedules for fixed seeds. In each, every invariant must hold, and the
cluster must become healthy again."""

import pytest

from tests.rigs.sim.pool import play_all
from tests.rigs.sim.tally import Tally

pytestmark = [pytest.mark.slow, pytest.mark.timeout(1800)]

RARE = {
    "a rewind cannot log in": ("short leases", 66),
    "a rewind fails in the middle": ("standby cluster", 76),
    "a successor loses its data before its promotion": ("lost successors", 3),
    "a tablespace hangs": ("sick servers", 2),
    "cancel a commit": ("readers", 74),
    "clones fail": ("sick servers", 2),
    "damaged WAL": ("sick servers", 5),
    "finish the upgrade": ("upgrade", 70),
    "restored from a snapshot": ("snapshots", 2),
    "roll the upgrade back": ("upgrade", 29),
    "while there was: upgrade: analysis": ("upgrade", 7),
}
"""Faults that 200 seeds may miss, each with a theme and the seed at which its search begins."""
BLOCK = 200


def play(seeds: range, theme: str = "") -> Tally:
    tally = play_all(seeds, theme)
    option = f" --theme '{theme}'" if theme else ""
    assert not tally.failures, "\n".join(
        f"pgregent-sim replay {seed}{option}: {problem}" for seed, problem in tally.failures.items()
    )
    return tally


def test_the_first_200_seeds_pass_and_every_kind_of_fault_strikes() -> None:
    tally = play(range(1, BLOCK + 1))
    assert tally.events >= 500 * tally.schedules
    for name in tally.missing():
        theme, first = RARE.get(name, ("", BLOCK + 1))
        seeds = iter(range(first, first + 500))
        while name in tally.missing():
            seed = next(seeds, None)
            assert seed is not None, f"never struck: {name}"
            tally.add(play(range(seed, seed + 1), theme))


@pytest.mark.parametrize("first", range(201, 1001, BLOCK), ids=lambda n: f"{n}-{n + BLOCK - 1}")
def test_further_seeds_pass(first: int) -> None:
    play(range(first, first + BLOCK))

"""Shrinks a failing tape to a short one that fails in the same way."""

import re
import time
from collections.abc import Callable
from dataclasses import replace

from tests.rigs.sim.schedule import replay
from tests.rigs.sim.tape import Tape

NOISES = 4
"""A shorter tape is tried with this many seeds for its delays, because removing a fault shifts the
timing on which the failure may depend."""

Shows = Callable[[Tape], str]
"""A function of this type plays a tape, and returns its problem, or "" if it passes."""


def kind_of(problem: str) -> str:
    """Return the code of the violated invariant, or "L1" if the cluster did not become healthy."""
    found = re.match(r"[ASL]\d", problem)
    return found[0] if found else "L1" if problem else ""


def _play(tape: Tape) -> str:
    return replay(tape).problem


def shrink(tape: Tape, seconds: float, shows: Shows = _play) -> tuple[Tape, str]:
    """Search for up to `seconds` for a shorter tape that violates the same invariant, and return it
    with its problem. A tape that violates none is returned unchanged."""
    search = _Search(tape, shows(tape), shows, time.monotonic() + seconds)
    if search.kind:
        for noises in (1, NOISES):
            search.noises = noises
            before = None
            while before is not search.best and not search.is_late:
                before = search.best
                search.fewer_strikes()
                search.fewer_choices()
        search.rounder_times()
    return search.best, search.problem


class _Search:
    """Tries simpler variants of a failing tape, and keeps the simplest that still fails in
    `best`."""

    def __init__(self, tape: Tape, problem: str, shows: Shows, until: float) -> None:
        self.best, self.problem = tape, problem
        self.kind = kind_of(problem)
        self.noises = 1
        self.shows, self.until = shows, until

    @property
    def is_late(self) -> bool:
        return time.monotonic() >= self.until

    def _try(self, tape: Tape) -> bool:
        """Return whether this tape fails in the same way, and keep it as the best if it does."""
        others = [n for n in range(self.noises) if n != tape.noise]
        for noise in (tape.noise, *others):
            if self.is_late:
                return False
            candidate = Tape(tape.seed, tape.choices, tape.strikes, noise)
            problem = self.shows(candidate)
            if kind_of(problem) == self.kind:
                self.best, self.problem = candidate, problem
                return True
        return False

    def _fewer[Item](self, items: list[Item], made: Callable[[list[Item]], Tape]) -> None:
        """Remove the items that the failure does not need. Try without all of them, then without
        each half, each quarter, and so on down to single items."""
        size = len(items)
        while size:
            at = 0
            while at < len(items):
                kept = items[:at] + items[at + size :]
                if self._try(made(kept)):
                    items = kept
                else:
                    at += size
            size //= 2

    def fewer_strikes(self) -> None:
        self._fewer(
            [*(self.best.strikes or ())],
            lambda kept: Tape(self.best.seed, self.best.choices, tuple(kept), self.best.noise),
        )

    def fewer_choices(self) -> None:
        """Drop the choices that the failure does not need, so that they take their mildest value.
        The theme stays, because its faults need its kind of cluster."""
        theme = {name: value for name, value in self.best.choices.items() if name == "theme"}
        self._fewer(
            [choice for choice in self.best.choices.items() if choice[0] not in theme],
            lambda kept: Tape(
                self.best.seed, theme | dict(kept), self.best.strikes, self.best.noise
            ),
        )

    def rounder_times(self) -> None:
        strikes = self.best.strikes or ()
        for digits in (1, 2, 3):
            rounded = tuple(replace(s, at=round(s.at, digits)) for s in strikes)
            if self._try(Tape(self.best.seed, self.best.choices, rounded, self.best.noise)):
                return

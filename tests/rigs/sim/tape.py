"""Defines the tape, which records a run's seed, its choices of settings, and its injected faults.

A tape is written while a seed is played. It can be played again, in full or with entries left out.
"""

import hashlib
from dataclasses import dataclass
from typing import Any

Choice = bool | int | float | str


@dataclass(frozen=True, slots=True)
class Strike:
    """Records a fault that is injected at the virtual time `at`. `seed` determines the fault's own
    random choices, such as its target."""

    at: float
    fault: str
    seed: int


class Tape:
    """Determines one run of the simulator.

    If `strikes` is None, the tape is blank: choices and faults follow from the seed, and are
    recorded. Otherwise the given faults are played, and each missing choice takes its mildest
    value.
    """

    def __init__(
        self,
        seed: int,
        choices: dict[str, Choice] | None = None,
        strikes: tuple[Strike, ...] | None = None,
        noise: int = 0,
    ) -> None:
        self.seed = seed
        self.noise = noise
        """Changing this number changes the run's small delays, but not its choices or faults."""
        self.choices = dict(choices or {})
        self.calmest: dict[str, Choice] = {}
        """This has the first, and so the mildest, option of each choice that the run has made."""
        self.strikes = strikes
        self.written: list[Strike] = []
        """These faults have been injected so far."""

    @property
    def noise_seed(self) -> str:
        return f"{self.seed}/{self.noise}"

    @property
    def is_blank(self) -> bool:
        return self.strikes is None

    def choose(self, name: str, *options: Any) -> Any:
        """Return the option that this run uses for the choice `name`. The first option must be the
        mildest. An option that is listed twice is twice as likely."""
        self.calmest[name] = options[0]
        if self.is_blank and name not in self.choices:
            self.choices[name] = options[self._number(name) % len(options)]
        return self.choices.get(name, options[0])

    def _number(self, name: str) -> int:
        """Hash the seed and the choice's name, so that adding or removing a choice changes no
        other."""
        text = f"{self.seed} {name}".encode()
        return int.from_bytes(hashlib.blake2b(text, digest_size=8).digest(), "big")

    def recorded(self) -> Tape:
        """Return a tape that repeats this run. It omits the choices that have their mildest
        value."""
        choices = {n: v for n, v in self.choices.items() if self.calmest.get(n) != v}
        return Tape(self.seed, choices, tuple(self.written), self.noise)

"""Spreads the visits to a server's databases over the probes."""

from collections.abc import Collection, Iterable

PER_PROBE = 20


class Rotation:
    """Chooses the databases that had a finding, and those that have waited longest for a visit."""

    def __init__(self) -> None:
        self._visits = 0
        self._last_visit: dict[str, int] = {}
        self._faulty: set[str] = set()

    def keep_only(self, names: Collection[str]) -> None:
        """Forget the databases that have been dropped."""
        self._last_visit = {name: at for name, at in self._last_visit.items() if name in names}
        self._faulty &= self._last_visit.keys()

    def choose(self, names: Iterable[str], suspects: Collection[str] = ()) -> list[str]:
        """Return at most PER_PROBE of each of the two groups. All `suspects` that have had no visit
        come between the groups."""
        waiting = self._by_wait(names)
        faulty = [name for name in waiting if name in self._faulty]
        others = [name for name in waiting if name not in self._faulty]
        urgent = [name for name in others if self.is_urgent(name, suspects)]
        return list(dict.fromkeys(faulty[:PER_PROBE] + urgent + others[:PER_PROBE]))

    def order(self, names: Collection[str], suspects: Collection[str]) -> list[str]:
        """Return all names: the chosen ones, the remaining faulty ones, and then the rest."""
        waiting = self._by_wait(names)
        faulty = [name for name in waiting if name in self._faulty]
        return list(dict.fromkeys(self.choose(names, suspects) + faulty + waiting))

    def is_urgent(self, name: str, suspects: Collection[str]) -> bool:
        """Whether the database has had a finding, or is a suspect that has had no visit."""
        return name in self._faulty or (name in suspects and name not in self._last_visit)

    def _by_wait(self, names: Iterable[str]) -> list[str]:
        return sorted(names, key=lambda name: self._last_visit.get(name, 0))

    def record_visit(self, name: str, *, is_faulty: bool) -> None:
        self._visits += 1
        self._last_visit[name] = self._visits
        if is_faulty:
            self._faulty.add(name)
        else:
            self._faulty.discard(name)

"""Spreads the visits to a server's databases over the regular probes."""

from collections.abc import Collection, Iterable

PER_PROBE = 20


class Rotation:
    """Chooses the databases that had a finding, and those that have waited longest for a visit."""

    def __init__(self) -> None:
        self._visits = 0
        self._last_visit: dict[str, int] = {}
        self._faulty: set[str] = set()

    def choose(self, names: Iterable[str], suspects: Collection[str] = ()) -> list[str]:
        """Return at most PER_PROBE of each of the two groups, and forget dropped databases. All
        `suspects` that have had no visit come between the groups."""
        self._last_visit = {name: self._last_visit.get(name, 0) for name in names}
        self._faulty &= self._last_visit.keys()
        waiting = sorted(self._last_visit, key=self._last_visit.__getitem__)
        faulty = [name for name in waiting if name in self._faulty]
        others = [name for name in waiting if name not in self._faulty]
        urgent = [name for name in others if name in suspects and not self._last_visit[name]]
        return list(dict.fromkeys(faulty[:PER_PROBE] + urgent + others[:PER_PROBE]))

    def record_visit(self, name: str, *, is_faulty: bool) -> None:
        self._visits += 1
        self._last_visit[name] = self._visits
        if is_faulty:
            self._faulty.add(name)
        else:
            self._faulty.discard(name)

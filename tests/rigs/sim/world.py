"""Provides the simulator's virtual time, its random numbers, and processes and a network that can
fail."""

import random
from collections import Counter
from collections.abc import Callable, Generator, Iterable
from dataclasses import dataclass, field
from heapq import heappop, heappush
from typing import Any

from pgregent.core.errors import Refused, Unavailable

Work = Generator[Any, Any, Any]
"""Simulated work is a generator that yields seconds to sleep, or a Signal to wait for."""


MOST_EVENTS = 2_000_000
"""A call of `World.run` that handles more events than this is taken for an endless loop."""
Story = list[tuple[float, str, str]]
"""A run's trace lists the time, the actor and the message of each event."""


def transcript(story: Story, *who: str) -> str:
    """Return a trace as text, limited to the actors in `who` if any are given."""
    lines = (line for line in story if not who or line[1] in who)
    return "\n".join(f"{at:9.3f} {name:5} {what}" for at, name, what in lines)


class Proc:
    """Represents a process. Its scheduled calls are dropped if it is dead, and wait if it is
    frozen."""

    def __init__(self, name: str) -> None:
        self.name = name
        self.alive = True
        self.frozen = 0
        self.held: list[tuple[Callable[..., None], tuple[Any, ...]]] = []


class Signal:
    """Lets tasks wait for something that happens once, and passes them its value."""

    def __init__(self) -> None:
        self.fired = False
        self.value: Any = None
        self._waiting: list[Callable[[Any], None]] = []

    def fire(self, value: Any = None) -> None:
        if not self.fired:
            self.fired, self.value = True, value
            for resume in self._waiting:
                resume(value)

    def wait(self, resume: Callable[[Any], None]) -> None:
        if self.fired:
            resume(self.value)
        else:
            self._waiting.append(resume)


@dataclass
class Rates:
    """Holds the probabilities of background faults."""

    effect_fails: float = 0.0
    answer_lost: float = 0.0
    cas_unknown: float = 0.0
    cas_fails: float = 0.0
    message_lost: float = 0.0
    crash_in_step: float = 0.0
    slow: float = 0.0
    reordered: float = 0.0
    """This share of heartbeats arrives after newer ones, as when a connection is replaced."""
    lagging: float = 0.0
    """This share of replication connections is slow."""


@dataclass
class Net:
    """Holds the blocked network paths, each as (kind, source, target). The kinds of traffic are
    "peers", "sql", "dcs" and "probes"."""

    blocked: set[tuple[str, str, str]] = field(default_factory=set[tuple[str, str, str]])

    def open(self, kind: str, source: str, target: str) -> bool:
        return (kind, source, target) not in self.blocked

    def both(self, kind: str, a: str, b: str) -> bool:
        return self.open(kind, a, b) and self.open(kind, b, a)


class World:
    """Runs scheduled calls in the order of their virtual times, and keeps the run's trace."""

    def __init__(self, seed: int | str) -> None:
        self.seed = seed
        self.random = random.Random(seed)
        self.now = 100.0
        self.rates = Rates()
        self.net = Net()
        self.trace: Story = []
        self.events = 0
        self.struck: Counter[str] = Counter()
        """This counts how often each fault has occurred."""
        self.during: Counter[str] = Counter()
        """This counts the faults that have occurred in each phase of the protocol."""
        self.phases: Callable[[], Iterable[str]] = tuple
        """This function returns the phases that the cluster is in now; see phases.py."""
        self.stop = False
        self._heap: list[tuple[float, int, Proc | None, Callable[..., None], tuple[Any, ...]]] = []
        self._count = 0

    def say(self, who: str, what: str) -> None:
        """Add a line to the trace."""
        self.trace.append((self.now, who, what))

    def hit(self, name: str) -> None:
        """Count a fault that struck just now."""
        self.struck[name] += 1
        self.during.update(self.phases())

    def call(self, delay: float, proc: Proc | None, fn: Callable[..., Any], *args: Any) -> None:
        """Schedule a call of `fn` in `delay` seconds, as part of the process `proc` if given."""
        self._count += 1
        at = self.now + delay if delay > 0.0 else self.now
        heappush(self._heap, (at, self._count, proc, fn, args))

    def at(self, time: float, fn: Callable[..., Any], *args: Any) -> None:
        """Schedule a call of `fn` at exactly this time, or now if that time has passed."""
        self._count += 1
        heappush(self._heap, (max(time, self.now), self._count, None, fn, args))

    def apart[T](self, seed: int | str, do: Callable[[], T]) -> T:
        """Run with a separate random generator, whose draws do not affect the rest of the run."""
        before, self.random = self.random, random.Random(seed)
        try:
            return do()
        finally:
            self.random = before

    def run(self, until: float, done: Callable[[], bool] | None = None) -> bool:
        """Run scheduled calls up to the time `until`, or until `done` holds. Return whether it
        does."""
        heap, pop, most = self._heap, heappop, self.events + MOST_EVENTS
        while heap and not self.stop and heap[0][0] <= until:
            self.now, _, proc, fn, args = pop(heap)
            if proc is not None:
                if not proc.alive:
                    continue
                if proc.frozen:
                    proc.held.append((fn, args))
                    continue
            self.events += 1
            if self.events > most:
                raise RuntimeError(f"it goes round in circles at {self.now:.3f}: {fn.__qualname__}")
            fn(*args)
            if done is not None and done():
                return True
        self.now = max(self.now, until)
        return done is not None and done()

    def thaw(self, proc: Proc) -> None:
        """Undo one freeze of a process. After the last one, its waiting calls run in order."""
        proc.frozen -= 1
        if proc.frozen == 0:
            held, proc.held = proc.held, []
            for fn, args in held:
                self.call(0.0, proc, fn, *args)

    def chance(self, probability: float) -> bool:
        return probability > 0 and self.random.random() < probability

    def between(self, low: float, high: float) -> float:
        """Return a random duration between `low` and `high`, more often a short one. With the
        probability `rates.slow`, it is ten times as long."""
        at = self.random.random()
        duration = low + (high - low) * at * at
        slow = self.rates.slow
        return duration * 10 if slow and self.random.random() < slow else duration


class Task:
    """Runs a generator in a simulated process, and passes its result or error to `done`. A canceled
    task does not continue beyond its current `yield`."""

    def __init__(
        self,
        world: World,
        proc: Proc,
        work: Work,
        done: Callable[[Any, Exception | None], None],
        fails: float = 0.0,
    ) -> None:
        self._world, self._proc, self._work, self._done = world, proc, work, done
        self._fails = fails
        self.cancelled = False
        self._resume(None)

    def cancel(self) -> None:
        self.cancelled = True

    def _end(self, result: Any, error: Exception | None) -> None:
        """Report the result, and drop the generator and callback so that the task can be
        pickled."""
        self.cancelled, done = True, self._done
        del self._work, self._done
        done(result, error)

    def _resume(self, value: Any) -> None:
        if self.cancelled:
            self._work.close()
            return
        try:
            if self._fails and self._world.random.random() < self._fails:
                given = self._work.throw(Unavailable("postgres", "a fault of the simulator"))
            else:
                given = self._work.send(value)
        except StopIteration as stop:
            self._end(stop.value, None)
        except (Refused, Unavailable) as error:
            self._end(None, error)
        else:
            if isinstance(given, Signal):
                given.wait(lambda v: self._world.call(0.0, self._proc, self._resume, v))
            else:
                self._world.call(given, self._proc, self._resume, None)

"""Runs schedules in parallel processes, and returns their results in the order of the seeds."""

import gc
import multiprocessing
import os
import signal
import time
from collections import deque
from collections.abc import Generator, Iterator
from concurrent.futures import Future, ProcessPoolExecutor
from contextlib import contextmanager

from tests.rigs.sim.schedule import play
from tests.rigs.sim.tally import Tally

CHUNK = 5
"""A worker process plays this many schedules at a time, which takes half a second or more."""


def cores() -> int:
    """Return the number of CPU cores that this process may use."""
    return len(os.sched_getaffinity(0))


def play_all(seeds: range, theme: str = "") -> Tally:
    """Play the seeds one after the other in this process, and return their totals."""
    tally, began = Tally(), time.process_time()
    for seed in seeds:
        try:
            tally.count(seed, play(seed, theme))
        except Exception as error:
            # A mistake of the simulator, most likely; not a reason to lose a night's work.
            tally.add(Tally(1, failures={seed: f"raised {error!r}"}))
    tally.cpu_s = time.process_time() - began
    return tally


def _begin() -> None:
    """Set up a worker process. It leaves Ctrl-C to its parent, and collects garbage rarely, because
    a run's reference cycles last until that run ends anyway."""
    signal.signal(signal.SIGINT, signal.SIG_IGN)
    gc.set_threshold(50_000, 50, 50)


@contextmanager
def _deferred_interrupts() -> Generator[list[int]]:
    """Note each Ctrl-C in a list, since a KeyboardInterrupt in the pool can leave a lock held."""
    interrupts: list[int] = []
    before = signal.signal(signal.SIGINT, lambda number, _: interrupts.append(number))
    try:
        yield interrupts
    finally:
        signal.signal(signal.SIGINT, before)


def play_on_all_cores(
    seeds: range, *, jobs: int, seconds: float | None, theme: str = ""
) -> Iterator[Tally]:
    """Play the seeds in `jobs` processes, and yield the totals of each chunk in the seeds' order.
    No chunk is submitted after `seconds`. Closing the generator waits for the running chunks."""
    until = None if seconds is None else time.monotonic() + seconds
    chunks = (seeds[at : at + CHUNK] for at in range(0, len(seeds), CHUNK))
    spawn = multiprocessing.get_context("spawn")
    with _deferred_interrupts() as interrupts, ProcessPoolExecutor(jobs, spawn, _begin) as pool:
        playing: deque[Future[Tally]] = deque()
        try:
            while not interrupts:
                while len(playing) < 2 * jobs and (until is None or time.monotonic() < until):
                    chunk = next(chunks, None)
                    if chunk is None:
                        break
                    playing.append(pool.submit(play_all, chunk, theme))
                if not playing:
                    return
                yield playing.popleft().result()
            raise KeyboardInterrupt
        finally:
            pool.shutdown(cancel_futures=True)

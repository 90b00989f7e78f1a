"""Runs the same test on several clusters at the same time, which saves waiting."""

from collections.abc import Callable, Iterable
from concurrent.futures import ThreadPoolExecutor, wait
from pathlib import Path

from tests.rigs.chaos.cluster import ChaosCluster
from tests.rigs.chaos.settings import Settings


class SideBySide:
    """A context manager for several clusters. Each has a thread that stays on its clients' host."""

    def __init__(self, bin_dir: Path, settings: Iterable[Settings]) -> None:
        self._threads = {ChaosCluster(bin_dir, one): ThreadPoolExecutor(1) for one in settings}

    def __enter__(self) -> SideBySide:
        try:
            self.each(ChaosCluster.start)
        except BaseException:
            self.__exit__()
            raise
        return self

    def __exit__(self, *_: object) -> None:
        try:
            self.each(ChaosCluster.close)
        finally:
            for thread in self._threads.values():
                thread.shutdown()

    def each(self, work: Callable[[ChaosCluster], object]) -> None:
        """Run `work` for all clusters at once. Raise the first error, with that cluster's logs."""
        futures = {
            thread.submit(work, cluster): cluster for cluster, thread in self._threads.items()
        }
        wait(futures)
        for future, cluster in futures.items():
            if (error := future.exception()) is not None:
                error.add_note(f"{cluster.settings}\n{cluster.tail()}")
                raise error

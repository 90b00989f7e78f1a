"""Plants a sample of bugs one by one, and tries the quick tests on each, and then the slow ones."""

import queue
import random
import tempfile
from collections.abc import Callable, Generator, Iterable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor, as_completed
from contextlib import contextmanager
from dataclasses import dataclass
from functools import partial
from pathlib import Path

from tests.rigs import places
from tests.rigs.planting.bugs import Bug, bugs_in
from tests.rigs.planting.survey import Survey, Surveyed
from tests.rigs.planting.trial import Result, try_tests
from tests.rigs.planting.workplace import Workplace
from tests.rigs.suites.record import folder_in


@dataclass(frozen=True, slots=True, kw_only=True)
class Measurement:
    root: Path
    targets: Sequence[str]
    """The folders or files below src/pgregent that get the bugs."""
    packages: Sequence[str]
    """The folders around them that get the probes, so that measurements share one survey."""
    test_files: Sequence[str]
    seed: int
    count: int
    limit: float
    only_quick: bool
    jobs: int


class _Workers:
    """Runs work in parallel, each piece in a copy of the checkout that no other one uses."""

    def __init__(self, workplaces: Sequence[Workplace], pool: ThreadPoolExecutor) -> None:
        self.source = workplaces[0].source
        self._pool = pool
        self._free = queue.SimpleQueue[Workplace]()
        for place in workplaces:
            self._free.put(place)

    def run[T](self, pieces: Iterable[Callable[[Workplace], T]]) -> Iterator[T]:
        """Yield each result as soon as it is there."""
        futures = [self._pool.submit(self._in_free_place, piece) for piece in pieces]
        return (future.result() for future in as_completed(futures))

    def _in_free_place[T](self, piece: Callable[[Workplace], T]) -> T:
        place = self._free.get()
        try:
            return piece(place)
        finally:
            self._free.put(place)


@contextmanager
def _workers(root: Path, count: int) -> Generator[_Workers]:
    with tempfile.TemporaryDirectory(prefix="pgregent-planting-", dir=places.DISK) as folder:
        Path(folder).chmod(0o755)
        workplaces = [Workplace(original=root, root=Path(folder, str(n))) for n in range(count)]
        pool = ThreadPoolExecutor(count)
        try:
            yield _Workers(workplaces, pool)
        finally:
            for place in workplaces:
                place.cancelled = True
            pool.shutdown(cancel_futures=True)


def measure(what: Measurement, say: Callable[[str], None]) -> list[Result]:
    """Return what became of each bug, in the order of the source. Raises BrokenTests."""
    with _workers(what.root, what.jobs) as workers:
        possible = _possible_bugs(workers.source, what.targets)
        sample = random.Random(what.seed).sample(possible, min(what.count, len(possible)))
        say(f"planting {len(sample)} of {len(possible)} possible bugs, with the seed {what.seed}")
        results = {bug: Result(bug=bug) for bug in sorted(sample, key=possible.index)}
        for quick in (True,) if what.only_quick else (True, False):
            alive = [result for result in results.values() if not result.caught_by]
            tests = _survey(what, workers, say, quick=quick) if alive else []
            trials = (partial(try_tests, before=r, tests=tests, limit=what.limit) for r in alive)
            for number, result in enumerate(workers.run(trials), 1):
                results[result.bug] = result
                fate = f"caught by {result.caught_by}" if result.caught_by else "not caught"
                say(f"{number}/{len(alive)} {result.bug.file}:{result.bug.line} {fate}")
        return list(results.values())


def _possible_bugs(source: Path, targets: Sequence[str]) -> list[Bug]:
    paths = (source / target for target in targets)
    files = sorted({one for path in paths for one in (path, *path.rglob("*.py")) if one.is_file()})
    return [
        bug
        for file in files
        for bug in bugs_in(file.relative_to(source).as_posix(), file.read_bytes())
    ]


def _survey(
    what: Measurement, workers: _Workers, say: Callable[[str], None], *, quick: bool
) -> list[Surveyed]:
    cache = folder_in(what.root) / "reach"
    survey = Survey(packages=what.packages, quick=quick, limit=what.limit, cache=cache)
    batches = [what.test_files] if quick else [[file] for file in what.test_files]
    say(f"finding out which lines the {'quick' if quick else 'slow'} tests reach")
    tests: list[Surveyed] = []
    pieces = (partial(survey.run, files=batch) for batch in batches)
    for number, (passed, failed) in enumerate(workers.run(pieces), 1):
        tests += passed
        if passed and not quick:
            say(f"{number}/{len(batches)} {passed[0].file}")
        for test in failed:
            say(f"not used, because it fails or takes too long without a bug: {test}")
    return sorted(tests, key=lambda test: test.test)

"""Runs pairs of clusters, one of each tool, which get each fault at the same moment."""

import json
import os
import shutil
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Generator, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path

from bench.harm.faults import FLAPPING, Fault, faults_of
from bench.harm.results import COMPETITORS, Cell, Entrant, Results, parse_cell
from bench.harm.table import summary
from bench.harm.worker import make_cell
from bench.tables import print_progress

_ROOT = Path(__file__).resolve().parents[2]
# The kernel kills all of a cluster's processes when `unshare` ends, and that ends with the thread
# that started it. The shell is the namespace's init: it reaps orphans.
IN_NAMESPACES = (
    *("setpriv", "--pdeathsig", "KILL"),
    *("unshare", "--net", "--mount", "--ipc", "--pid", "--fork", "--mount-proc", "--kill-child"),
    *("sh", "-c", '"$@"; exit $?', "-"),
)
WORKER = (*IN_NAMESPACES, sys.executable, "-m", "bench.harm.worker")
_MOST_FAILURES_IN_A_ROW = 3


class Run:
    """Each cluster logs into a folder below `logs`, which stays if a cell fails or `keep_logs`."""

    def __init__(
        self,
        bin_dir: Path,
        results: Results,
        file: Path,
        logs: Path,
        *,
        keep_logs: bool,
        worker: Sequence[str] = WORKER,
    ) -> None:
        self._bin_dir, self._file, self._worker = bin_dir, file, worker
        self._logs, self._keep_logs = logs, keep_logs
        self._workers: list[subprocess.Popen[str]] = []
        self._results, self._saving = results, threading.Lock()
        self._is_stopped = False
        self._began = time.monotonic()

    def play(self, layouts: Sequence[tuple[str, int]], faults: Sequence[Fault], jobs: int) -> None:
        """Measure every fault in every layout that it applies to, `jobs` pairs at a time."""
        # pgregent's damping must find no earlier failover when the link begins to flap.
        ordered = sorted(faults, key=lambda fault: fault is not FLAPPING)
        names = [[fault.name for fault in faults_of(mode, ordered)] for mode, _ in layouts]
        with ThreadPoolExecutor(jobs) as threads:
            try:
                list(threads.map(self._measure, layouts, names))
            finally:
                self._is_stopped = True
                for worker in self._workers:
                    worker.kill()

    def _measure(self, layout: tuple[str, int], faults: Sequence[str]) -> None:
        """After a cell that fails, both tools continue with the next fault on new clusters."""
        pair = [Entrant(name, *layout) for name in COMPETITORS]
        label = "-".join(map(str, layout))
        left, failures = list(faults), 0
        while left and not self._is_stopped:
            if failures == _MOST_FAILURES_IN_A_ROW:
                print_progress(f"{label} is given up; not measured: {','.join(left)}")
                return
            logs = Path(tempfile.mkdtemp(prefix=f"{label}-", dir=self._logs))
            print_progress(f"{label} starts, and logs to {logs}")
            for cells in self._cells(pair, tuple(left), logs):
                del left[0]
                failures = failures + 1 if any(cell.failure for cell in cells) else 0
                self._record(cells, f"{len(faults) - len(left)}/{len(faults)}")
            if failures:
                print_progress(f"{label} failed: its logs stay in {logs}")
            elif not self._keep_logs:
                shutil.rmtree(logs)

    def _cells(
        self, pair: Sequence[Entrant], faults: Sequence[str], logs: Path
    ) -> Iterator[list[Cell]]:
        """Yield the cells of each fault, up to the first failure. If a cluster fails before the
        fault, the other one gets no cell."""
        with ExitStack() as stack:
            workers = {
                one: stack.enter_context(self._start(one, faults, logs / one.competitor))
                for one in pair
            }
            for fault in faults:
                if self._is_stopped:
                    return
                if not (cells := _read_cells(workers, fault)):
                    for worker in workers.values():
                        assert worker.stdin
                        with suppress(BrokenPipeError):
                            os.write(worker.stdin.fileno(), b"\n")
                    cells = _read_cells(workers, fault)
                if self._is_stopped:
                    return
                yield cells
                if any(cell.failure for cell in cells):
                    return

    @contextmanager
    def _start(
        self, entrant: Entrant, faults: Sequence[str], logs: Path
    ) -> Generator[subprocess.Popen[str]]:
        logs.mkdir()
        arguments = (entrant.competitor, entrant.mode, entrant.members, self._bin_dir, logs)
        command = [*self._worker, *map(str, arguments), *faults]
        with (logs / "cells.log").open("w") as log:
            worker = subprocess.Popen(
                command,
                cwd=_ROOT,
                stdin=subprocess.PIPE,
                stdout=subprocess.PIPE,
                stderr=log,
                text=True,
                start_new_session=True,
            )
        self._workers.append(worker)
        with worker:
            try:
                yield worker
            finally:
                worker.kill()

    def _record(self, cells: Sequence[Cell], place: str) -> None:
        with self._saving:
            self._results.cells += cells
            self._results.save(self._file)
        for cell in cells:
            when = f"{time.monotonic() - self._began:4.0f} s, load {cell.load:.1f}"
            outcome = f"{summary(cell)} {cell.failure}".rstrip()
            print_progress(f"{when}: {cell.entrant} {place}, {cell.fault}: {outcome}")


def _read_cells(workers: dict[Entrant, subprocess.Popen[str]], fault: str) -> list[Cell]:
    """Wait for a line from each worker. One that is ready for the fault has no cell yet."""
    cells: list[Cell] = []
    for entrant, worker in workers.items():
        assert worker.stdout
        if not (line := worker.stdout.readline()):
            cells.append(make_cell(entrant, fault, None, "the measuring process ended"))
        elif line.strip():
            cells.append(parse_cell(json.loads(line)))
    return cells

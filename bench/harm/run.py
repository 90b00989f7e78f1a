"""Runs the clusters side by side, each in namespaces of its own, and saves every cell."""

import json
import shutil
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from bench.harm.faults import FLAPPING, Fault, faults_of
from bench.harm.results import Cell, Entrant, changing, parse_cell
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
        self, bin_dir: Path, file: Path, logs: Path, keep_logs: bool, worker: Sequence[str] = WORKER
    ) -> None:
        self._bin_dir, self._file, self._worker = bin_dir, file, worker
        self._logs, self._keep_logs = logs, keep_logs
        self._workers: list[subprocess.Popen[str]] = []
        self._is_stopped = False
        self._began = time.monotonic()

    def play(self, entrants: Sequence[Entrant], faults: Sequence[Fault], jobs: int) -> None:
        """Measure every fault in every cluster that it applies to, `jobs` clusters at a time."""
        # pgregent's damping must find no earlier failover when the link begins to flap.
        ordered = sorted(faults, key=lambda fault: fault is not FLAPPING)
        names = [[fault.name for fault in faults_of(one.mode, ordered)] for one in entrants]
        with ThreadPoolExecutor(jobs) as threads:
            try:
                list(threads.map(self._measure, entrants, names))
            finally:
                self._is_stopped = True
                for worker in self._workers:
                    worker.kill()

    def _measure(self, entrant: Entrant, faults: Sequence[str]) -> None:
        """After a cell that fails, continue with the next on a new cluster."""
        left, failures = list(faults), 0
        while left and not self._is_stopped:
            if failures == _MOST_FAILURES_IN_A_ROW:
                print_progress(f"{entrant} is given up; not measured: {','.join(left)}")
                return
            logs = Path(tempfile.mkdtemp(prefix=f"{entrant}-", dir=self._logs))
            print_progress(f"{entrant} starts, and logs to {logs}")
            for cell in self._cells(entrant, tuple(left), logs):
                left.remove(cell.fault)
                failures = failures + 1 if cell.failure else 0
                self._record(cell, f"{len(faults) - len(left)}/{len(faults)}")
            if failures:
                print_progress(f"{entrant} failed: its logs stay in {logs}")
            elif not self._keep_logs:
                shutil.rmtree(logs)

    def _cells(self, entrant: Entrant, faults: Sequence[str], logs: Path) -> Iterator[Cell]:
        """Yield the cells of one cluster. Only the last can be a failure."""
        arguments = (entrant.competitor, entrant.mode, entrant.members, self._bin_dir, logs)
        command = [*self._worker, *map(str, arguments), *faults]
        with (logs / "cells.log").open("w") as log:
            worker = subprocess.Popen(
                command,
                cwd=_ROOT,
                stdin=subprocess.DEVNULL,
                stdout=subprocess.PIPE,
                stderr=log,
                text=True,
                start_new_session=True,
            )
        self._workers.append(worker)
        assert worker.stdout
        try:
            for fault in faults:
                line = "" if self._is_stopped else worker.stdout.readline()
                if self._is_stopped:
                    return
                ended = make_cell(entrant, fault, None, "the measuring process ended")
                cell = parse_cell(json.loads(line)) if line else ended
                yield cell
                if cell.failure:
                    return
        finally:
            worker.kill()
            worker.wait()
            worker.stdout.close()

    def _record(self, cell: Cell, place: str) -> None:
        with changing(self._file) as results:
            results.put(cell)
        when = f"{time.monotonic() - self._began:4.0f} s, load {cell.load:.1f}"
        outcome = f"{summary(cell)} {cell.failure}".rstrip()
        print_progress(f"{when}: {cell.entrant} {place}, {cell.fault}: {outcome}")

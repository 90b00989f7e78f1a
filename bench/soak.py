"""Check that a busy machine causes no failover in asynchronous clusters with many connections.
They have the fastest timing, which a busy machine upsets first.

python -m bench.soak --minutes 30 --load 20 --connections 500 --members 2,3,5
"""

import argparse
import os
import signal
import sys
import threading
import time
from collections import Counter
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, suppress
from dataclasses import dataclass
from itertools import cycle
from pathlib import Path
from statistics import mean

from bench.cpu_load import BusyProcesses
from bench.managed import ManagedCluster
from bench.measurement import empty_table
from bench.tables import markdown, print_progress
from bench.targets.cases import FASTEST_SILENCE_TIMEOUT_S
from pgregent.drill.session import DefiniteError, InDoubtError, Session
from pgregent.up.plan import NODES_MAX
from tests.cluster import servers
from tests.cluster.writers import TABLE

MINUTES, LOAD, CONNECTIONS, MEMBERS = 30.0, 20.0, 500, (2, 3, 5)
_RATE = 20
"""Commits per second in each cluster."""
_TIMEOUT_S = 60.0
_ADJUST_S = 4.0
_PROGRESS_S = 60.0


class Clients:
    """Sessions through the gate that take turns to commit. One that was cut is replaced."""

    def __init__(self, dsn: str, count: int) -> None:
        self._dsn = dsn
        self._sessions: list[Session | None] = [Session(dsn, _TIMEOUT_S) for _ in range(count)]
        self._stopping = threading.Event()
        self._thread = threading.Thread(target=self._run, daemon=True)
        self.commits = self.cut = 0
        self.longest_wait = 0.0

    def start(self) -> None:
        self._thread.start()

    def stop(self) -> None:
        """Count the sessions that were cut since their last turn, and close all."""
        self._stopping.set()
        if self._thread.is_alive():
            self._thread.join()
        while self._sessions:
            if session := self._sessions.pop():
                try:
                    session.execute("SELECT 1", timeout=_TIMEOUT_S)
                except (DefiniteError, InDoubtError):
                    self.cut += 1
                session.close()

    def _run(self) -> None:
        since = time.monotonic()
        for number in cycle(range(len(self._sessions))):
            committed = self._commit(number)
            self.longest_wait = max(self.longest_wait, time.monotonic() - since)
            if self._stopping.wait(1 / _RATE):
                return
            if committed:
                self.commits, since = self.commits + 1, time.monotonic()

    def _commit(self, number: int) -> bool:
        """Insert a row; once more on a new session if the old one turns out to be cut."""
        insert = f"INSERT INTO {TABLE} VALUES ({self.commits}, 'soak')"
        if session := self._sessions[number]:
            try:
                session.execute(insert, timeout=_TIMEOUT_S)
                return True
            except (DefiniteError, InDoubtError):
                self.cut += 1
                session.close()
                self._sessions[number] = None
        with suppress(DefiniteError, InDoubtError):
            self._sessions[number] = session = Session(self._dsn, _TIMEOUT_S)
            session.execute(insert, timeout=_TIMEOUT_S)
            return True
        return False


@dataclass(frozen=True, slots=True)
class Outcome:
    """What happened to one cluster. An election that the primary cancels is not a failover."""

    members: int
    commits: int
    failovers: int
    elections: int
    cut_sessions: int
    longest_wait: float
    suspended: int
    short_lease: float | None
    """The share of samples in which every standby could use the short lease."""


class Watched:
    """An asynchronous cluster with its clients. Counts from the start of the clients."""

    def __init__(self, cluster: ManagedCluster, connections: int) -> None:
        self._cluster = cluster
        cluster.configure(synchronous_mode=False, primary_silence_timeout=FASTEST_SILENCE_TIMEOUT_S)
        self._primary = cluster.wait_redundant(synchronous=False)
        empty_table(cluster.with_password())
        self.clients = Clients(cluster.with_password(), connections)
        self._leases = Counter[bool | None]()
        self._mark = self._first_election = 0

    def start(self) -> None:
        self._cluster.wait_short_lease(self._primary)
        self._mark, self._first_election = self._cluster.events.mark(), self._election()
        self.clients.start()

    def _election(self) -> int:
        return max(self._cluster.register(name).get("round", 0) for name in self._cluster.members)

    def sample(self) -> None:
        """Note whether the short lease is in force: without it, the test would be easier."""
        for event in self._cluster.events.named("primary", self._mark):
            self._primary = event.body["member"]
        with suppress(OSError):
            self._leases[self._cluster.has_short_lease(self._primary)] += 1

    def outcome(self) -> Outcome:
        events = Counter(event.name for event in self._cluster.events.since(self._mark))
        samples = self._leases[True] + self._leases[False]
        return Outcome(
            len(self._cluster.members),
            self.clients.commits,
            events["primary"],
            max(0, self._election() - self._first_election),
            self.clients.cut,
            self.clients.longest_wait,
            events["suspended"],
            self._leases[True] / samples if samples else None,
        )

    def show_events(self) -> None:
        for event in self._cluster.events.since(self._mark):
            print_progress(f"{len(self._cluster.members)} members: {event.body}")


@dataclass(frozen=True, slots=True)
class Soak:
    """`load_average` is the mean of the kernel's one-minute average."""

    minutes: float
    connections: int
    load_average: float
    clusters: list[Outcome]


def run(
    bin_dir: Path,
    minutes: float,
    load: float = LOAD,
    connections: int = CONNECTIONS,
    members: Sequence[int] = MEMBERS,
) -> Soak:
    """Run all clusters at once. Other work on the machine counts towards `load`."""
    parameters = {"max_connections": str(connections + 100)}
    with ExitStack() as stack:

        def watch(count: int) -> Watched:
            cluster = stack.enter_context(ManagedCluster(bin_dir, count, parameters))
            return Watched(cluster, connections)

        print_progress(f"starting {len(members)} clusters with {connections} connections each")
        with ThreadPoolExecutor() as pool:
            watched = list(pool.map(watch, members))
        with ExitStack() as clients:
            for each in watched:
                clients.callback(each.clients.stop)
                each.start()
            load_average = _keep_busy(watched, minutes, load, connections)
        for each in watched:
            each.show_events()
        return Soak(minutes, connections, load_average, [each.outcome() for each in watched])


def _keep_busy(watched: Sequence[Watched], minutes: float, load: float, connections: int) -> float:
    began = shown = time.monotonic()
    averages: list[float] = []
    with BusyProcesses() as busy:
        while not averages or time.monotonic() - began < minutes * 60:
            busy.top_up(load)
            time.sleep(_ADJUST_S)
            averages.append(os.getloadavg()[0])
            for each in watched:
                each.sample()
            if time.monotonic() - shown >= _PROGRESS_S:
                shown = time.monotonic()
                so_far = [each.outcome() for each in watched]
                elapsed = (shown - began) / 60
                print_progress(report(Soak(elapsed, connections, mean(averages), so_far)))
    return mean(averages)


_HEADER = (
    *("members", "commits", "failovers", "elections", "cut sessions", "longest commit wait, s"),
    *("`suspended` events", "short lease in force"),
)


def report(soak: Soak) -> str:
    """Return a line with the conditions, and the Markdown table."""
    rows = [
        [
            *map(str, (c.members, f"{c.commits:,}", c.failovers, c.elections, c.cut_sessions)),
            f"{c.longest_wait:.2f}",
            str(c.suspended),
            "-" if c.short_lease is None else f"{c.short_lease:.0%}",
        ]
        for c in soak.clusters
    ]
    return (
        f"{soak.minutes:.1f} minutes at a load average of {soak.load_average:.1f} on "
        f"{os.cpu_count()} cores, with {soak.connections} connections to each cluster:\n\n"
        f"{markdown(_HEADER, rows)}"
    )


def _sizes(given: str) -> list[int]:
    sizes = [int(size) for size in given.split(",")]
    if not all(2 <= size <= NODES_MAX for size in sizes):
        raise argparse.ArgumentTypeError(f"found {given}, expected numbers from 2 to {NODES_MAX}")
    return sizes


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--minutes", type=float, default=MINUTES)
    parser.add_argument("--load", type=float, default=LOAD, help="number of runnable processes")
    parser.add_argument("--connections", type=int, default=CONNECTIONS, help="for each cluster")
    parser.add_argument("--members", type=_sizes, default=MEMBERS, help="the clusters' sizes")
    parser.add_argument("--bin-dir", type=Path, default=servers.preferred())
    options = parser.parse_args()
    # Exit as on Ctrl-C, so that every cluster is stopped.
    signal.signal(signal.SIGTERM, lambda number, _: sys.exit(128 + number))
    soak = run(options.bin_dir, options.minutes, options.load, options.connections, options.members)
    sys.stdout.write(report(soak))
    if any(cluster.failovers for cluster in soak.clusters):
        sys.exit("an unexpected failover occurred")


if __name__ == "__main__":
    main()

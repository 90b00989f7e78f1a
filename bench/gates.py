"""Measure what many gates on applications' hosts cost: failover downtime, and idle agents' CPU.

python -m bench.gates --gates 200 --rounds 7

Clients write through one real `pgregent gate`. The other gates are real subscriptions to every
agent, without TLS, from one process that discards the lines: real gates have their own CPUs.
"""

import argparse
import asyncio
import multiprocessing
import statistics
import sys
import time
from collections.abc import Generator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from multiprocessing.synchronize import Event
from pathlib import Path
from urllib.parse import urlsplit

import uvloop

from bench.damping import stop_damping
from bench.signals import exit_on_sigterm
from bench.tables import Figures, markdown, print_progress, show_logs_on_failure
from pgregent.core.routing.route_reports import PATH
from pgregent.entry.gate.proxy.sockets import raise_descriptor_limit
from pgregent.member.api.route_stream import MAX_GATES
from pgregent.operations.drill.verdict import LOST
from tests.rigs.cluster import servers
from tests.rigs.cluster.cluster import Cluster
from tests.rigs.cluster.faults import kill_postgres, some
from tests.rigs.cluster.local_gate import local_gate
from tests.rigs.cluster.processes import read_process
from tests.rigs.cluster.trial import Trials
from tests.rigs.waiting import LIMIT_S

_COMMITS_AFTER_CRASH = 100


@dataclass(frozen=True, slots=True)
class _Crash:
    """The write downtime of one crash, and the number of acknowledged rows that it lost."""

    outage_ms: float
    lost: int


class _Discard(asyncio.Protocol):
    def __init__(self, lost: asyncio.Event) -> None:
        self._lost = lost

    def connection_lost(self, exc: Exception | None) -> None:
        self._lost.set()


async def _subscribe(urls: Sequence[str], ready: Event) -> None:
    """Return when an agent ends one of the streams."""
    lost, writers = asyncio.Event(), list[asyncio.StreamWriter]()
    for url in map(urlsplit, urls):
        reader, writer = await asyncio.open_connection(url.hostname, url.port)
        writer.write(f"GET {PATH} HTTP/1.1\r\nHost: {url.netloc}\r\n\r\n".encode())
        if b" 200 " not in (status := await reader.readline()):
            raise RuntimeError(f"{url.netloc} refused a gate: {status!r}")
        writer.transport.set_protocol(_Discard(lost))
        writers.append(writer)
    ready.set()
    await lost.wait()


def _run_subscribers(urls: Sequence[str], ready: Event) -> None:
    raise_descriptor_limit()
    uvloop.run(_subscribe(urls, ready))


@contextmanager
def _subscribed(urls: Sequence[str]) -> Generator[None]:
    context = multiprocessing.get_context("forkserver")
    ready = context.Event()
    process = context.Process(target=_run_subscribers, args=(urls, ready), daemon=True)
    process.start()
    try:
        if not ready.wait(LIMIT_S):
            raise RuntimeError("the gates could not subscribe")
        yield
        if not process.is_alive():
            raise RuntimeError("a gate lost its subscription during the measurement")
    finally:
        process.kill()
        process.join()


def _idle_percent(agents: Sequence[int], seconds: float) -> float:
    def used() -> float:
        found = [process.cpu_seconds for pid in agents if (process := read_process(pid))]
        if len(found) < len(agents):
            raise RuntimeError("an agent ended during the measurement")
        return statistics.mean(found)

    before = used()
    time.sleep(seconds)
    return 100 * (used() - before) / seconds


def _crash(trials: Trials[Cluster]) -> _Crash:
    """Kill the primary's PostgreSQL, wait for a healthy cluster, and check its rows."""
    with trials.trial() as trial:
        killed = kill_postgres(trial.cluster, trial.primary)
        trial.wait_writes(killed, _COMMITS_AFTER_CRASH)
        outage = trial.outage(killed)
        trial.cluster.wait_healthy(timeout=120)
    for violation in trial.violations:
        print_progress(violation)
    lost = {text.partition(": ")[2] for text in trial.violations if LOST in text}
    return _Crash(outage.gap * 1000, len(lost))


def run(bin_dir: Path, gates: int, rounds: int, idle_seconds: float) -> str:
    """Kill the primary's PostgreSQL with and without the gates in turn; return the table."""
    crashes: dict[int, list[_Crash]] = {0: [], gates: []}
    idle: dict[int, list[float]] = {0: [], gates: []}
    with Cluster(bin_dir) as cluster, show_logs_on_failure(cluster):
        stop_damping(cluster)
        urls = [member.api_url for member in cluster.members.values()]
        agents = [some(cluster.node(name).agent, "agent") for name in cluster.members]
        trials = Trials(cluster, strict=False)
        for number in range(1, rounds + 1):
            for count, results in crashes.items():
                # Agents write to their gates in the order of arrival, so the real one comes last.
                with (
                    _subscribed(urls * count),
                    local_gate(cluster.base, PGREGENT_GATE_AGENTS=" ".join(urls)) as gate,
                ):
                    gate.wait_logged("the primary is")
                    cluster.dsn = cluster.with_password(port=gate.port)
                    idle[count].append(_idle_percent(agents, idle_seconds))
                    results.append(found := _crash(trials))
                print_progress(f"{number}/{rounds} {count} further gates: {found.outage_ms:.0f} ms")
    header = ("further gates", "rounds", "median ms", "95th ms", "worst ms", "rows lost")
    rows = [
        [
            str(count),
            *Figures([one.outage_ms for one in results]).cells(),
            str(sum(one.lost for one in results)),
            f"{statistics.mean(idle[count]):.1f}",
        ]
        for count, results in crashes.items()
    ]
    return markdown((*header, "an idle agent, % of a core"), rows)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--gates", type=int, default=200)
    parser.add_argument("--rounds", type=int, default=7)
    parser.add_argument("--idle-seconds", type=float, default=3.0, help="in each round")
    parser.add_argument("--bin-dir", type=Path, default=servers.preferred())
    options = parser.parse_args()
    if not 0 < options.gates < MAX_GATES - 1:
        parser.error(f"--gates must be from 1 to {MAX_GATES - 2}")
    sys.stdout.write(run(options.bin_dir, options.gates, options.rounds, options.idle_seconds))


if __name__ == "__main__":
    exit_on_sigterm()
    main()

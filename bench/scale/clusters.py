"""Many clusters of three on one etcd member: its load, and the loss of half of the primaries.

Two cores cannot run hundreds of agents at full speed. Beyond FULL_SPEED clusters, the agents'
clocks therefore run slower, which stretches heartbeats, polls and the core's timeouts alike.
Periodic requests to etcd keep their real rate. All figures are in real time.
"""

import math
import multiprocessing
import statistics
import tempfile
import time
from collections.abc import Callable, Generator, Sequence
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from multiprocessing.connection import Connection
from pathlib import Path
from typing import Any

from bench.scale.etcd_load import Load, Meter
from bench.scale.worker import Fleet, serve
from bench.tables import markdown, print_progress
from tests.conformance.etcd_servers import EtcdServer
from tests.places import fast_parent

FULL_SPEED = 20
WORKERS = 2
SETTLE_S = 6.0
"""A member's key is written up to 5 s after a change."""


@dataclass(frozen=True, slots=True)
class Result:
    """`failovers`: seconds until each lost primary was replaced. `false_elections`: the other
    clusters that began one. `machine_percent`: how busy all cores were while WAL advanced."""

    clusters: int
    slowdown: int
    idle: Load
    busy: Load
    machine_percent: float
    failovers: list[float]
    false_elections: int


def measure(count: int, seconds: float) -> Result:
    """Create `count` clusters, and measure for `seconds` each without and with WAL."""
    scopes, slowdown = [f"cluster{n:04}" for n in range(count)], math.ceil(count / FULL_SPEED)
    with ExitStack() as stack:
        # etcd syncs to disk. The agents' state would be on a disk of its own for each.
        folder = stack.enter_context(tempfile.TemporaryDirectory(prefix="pgregent-scale-"))
        states = tempfile.TemporaryDirectory(prefix="pgregent-scale-", dir=fast_parent())
        state_dir = Path(stack.enter_context(states))
        etcd = EtcdServer(Path(folder) / "etcd")
        stack.callback(etcd.kill)
        etcd.start()
        etcd.wait_ready()
        shares = [scopes[number::WORKERS] for number in range(min(WORKERS, count))]
        pipes = [stack.enter_context(_worker(share, slowdown)) for share in shares]
        _ask(pipes, Fleet.start, etcd.host, state_dir)
        print_progress(f"{count} clusters are ready")
        idle, _ = _load(etcd, seconds)
        _ask(pipes, Fleet.write_wal)
        busy, machine_percent = _load(etcd, seconds)
        struck = scopes[: math.ceil(count / 2)]
        failovers = [t for times in _ask(pipes, Fleet.kill_primaries, struck) for t in times]
        time.sleep(1.5 * slowdown)  # Longer than suspect_after.
        elected = {scope for found in _ask(pipes, Fleet.with_elections) for scope in found}
    false_elections = len(elected.difference(struck))
    return Result(count, slowdown, idle, busy, machine_percent, failovers, false_elections)


@contextmanager
def _worker(scopes: Sequence[str], slowdown: int) -> Generator[Connection]:
    context = multiprocessing.get_context("spawn")
    ours, theirs = context.Pipe()
    process = context.Process(target=serve, args=(theirs, scopes, slowdown))
    process.start()
    theirs.close()
    try:
        yield ours
    finally:
        process.kill()
        process.join()
        ours.close()


def _ask(pipes: Sequence[Connection], command: Callable[..., Any], *arguments: object) -> list[Any]:
    """Have all workers run the command at once. Raises EOFError if one has failed."""
    for pipe in pipes:
        pipe.send((command, arguments))
    return [pipe.recv() for pipe in pipes]


def _load(etcd: EtcdServer, seconds: float) -> tuple[Load, float]:
    """Return etcd's load, and the percentage of the time in which the machine's cores were busy."""
    time.sleep(SETTLE_S)
    meter, before = Meter(etcd), _cpu_ticks()
    time.sleep(seconds)
    ticks = [now - old for now, old in zip(_cpu_ticks(), before, strict=True)]
    return meter.load(), 100 * (1 - (ticks[3] + ticks[4]) / sum(ticks))


def _cpu_ticks() -> list[int]:
    """Return the times of /proc/stat; the fourth and fifth are idle and iowait."""
    return [int(word) for word in Path("/proc/stat").read_text().split()[1:9]]


def report(results: Sequence[Result]) -> str:
    """Return the Markdown tables."""
    load_header = (
        *("clusters", "reads/s", "writes/s", "of these stored", "lease renewals/s", "kB/s"),
        *("growth, kB/min", "etcd's CPU, %", "etcd's MB"),
    )
    loads = [
        _load_row(f"{result.clusters}, {title}", load)
        for result in results
        for title, load in (("idle", result.idle), ("busy", result.busy))
    ]
    loss_header = (
        *("clusters", "heartbeats/s", "machine busy before, %", "primaries lost"),
        *("new primary after, s", "false elections"),
    )
    losses = [
        [
            str(result.clusters),
            f"{10 / result.slowdown:.2g}",
            f"{result.machine_percent:.0f}",
            str(len(result.failovers)),
            f"{statistics.median(result.failovers):.2f}–{max(result.failovers):.2f}",
            str(result.false_elections),
        ]
        for result in results
    ]
    return f"{markdown(load_header, loads)}\n{markdown(loss_header, losses)}"


def _load_row(title: str, load: Load) -> list[str]:
    rates = (load.reads, load.writes, load.stored, load.renewals)
    sizes = (load.traffic / 1e3, load.growth * 60 / 1e3, load.cpu_percent, load.memory / 1e6)
    return [title, *(f"{rate:,.1f}" for rate in rates), *(f"{size:,.0f}" for size in sizes)]

"""Measures how soon an application is fast again after a change of primary, and what that costs."""

import time
from collections import defaultdict
from collections.abc import Iterator
from concurrent.futures import ProcessPoolExecutor
from multiprocessing import get_context
from pathlib import Path
from statistics import mean, stdev

from bench import idle
from bench.tables import markdown, print_progress, show_logs_on_failure
from bench.warmup import simulated
from bench.warmup.clients import WRITE, Clients, lookup
from bench.warmup.cluster import HOT, LimitedCluster, why_unavailable
from pgregent.member.config.sections.warmup import Warmup
from tests.rigs.waiting import until

LOST = "the primary's host is lost"
SWITCHOVER = "switchover"
REBOOTED = "switchover to a rebooted standby"
_CASES = (SWITCHOVER, REBOOTED, LOST)
_REPORTS = range(10_000_000, 15_000_000)
"""What the standby's own clients read: 0.8 GB, which do not fit beside the primary's blocks."""
_ROUND_S = 8.0
_IDLE_S = 20.0
_SHORT_INTERVAL_S = 0.5


def tables(bin_dir: Path, rounds: int) -> Iterator[str]:
    with ProcessPoolExecutor(1, get_context("spawn")) as pool:
        yield markdown(simulated.HEADER, pool.submit(simulated.measure).result())
    if why := why_unavailable():
        yield f"**No cluster was measured**, because {why}.\n"
        return
    rows = {case: [case] for case in _CASES}
    for tool in ("pgregent", "Patroni"):
        print_progress(f"{tool}: building the database")
        with LimitedCluster(bin_dir, tool) as cluster, show_logs_on_failure(cluster):
            for case, row in rows.items():
                row.append(f"{_time_to_full_speed(cluster, case):.1f}")
            if tool == "pgregent":
                cluster.start_stopped()
                yield _steady_cost(cluster, max(2, rounds))
                yield _idle_cost(cluster)
    yield markdown(
        ("seconds until 90 % of the throughput", "pgregent", "Patroni"), [*rows.values()]
    )


def _time_to_full_speed(cluster: LimitedCluster, case: str) -> float:
    """The standby begins with an empty cache, as if it had never been the primary."""
    primary, standby = cluster.settle()
    cluster.read(primary, HOT)
    with (
        Clients(cluster.dsn, lookup(HOT), count=8, pause=0.01) as readers,
        Clients(cluster.dsn, WRITE, count=1, pause=0.01) as writer,
    ):
        time.sleep(2 + _ROUND_S)
        earlier = readers.rate(time.monotonic() - _ROUND_S, _ROUND_S)
        cluster.stop(standby)
        cluster.empty_cache(standby)
        cluster.boot(standby)
        cluster.settle()
        began = time.monotonic()
        if case != REBOOTED and cluster.tool == "pgregent":
            until(
                "a warm standby", lambda: _warm_bytes(cluster, standby) > 1e9, timeout=600, every=1
            )
        asked = time.monotonic()
        if case == LOST:
            cluster.kill(primary)
        else:
            cluster.switch_over(primary, standby)
        first_commit = _wait_for_commit(cluster, writer, standby, asked)[1]
        seconds = until(
            "full speed",
            lambda: readers.seconds_until(0.9 * earlier, first_commit),
            timeout=600,
            every=1,
        )
    print_progress(
        f"{cluster.tool}, {case}: {earlier:.0f} queries/s, {asked - began:.0f} s in the "
        f"background, {first_commit - asked:.1f} s to the first commit, then {seconds:.1f} s"
    )
    return seconds


def _warm_bytes(cluster: LimitedCluster, name: str) -> int:
    return cluster.status(name)["warmup"]["warm_bytes"]


def _wait_for_commit(
    cluster: LimitedCluster, writer: Clients, successor: str, asked: float
) -> tuple[float, float]:
    """Return the times of the last commit on the old primary, and of the first on the new one."""
    cluster.wait_passing("/primary", successor)
    promoted = time.monotonic()
    until("a commit", lambda: writer.ended_at[-1] > promoted)
    return writer.longest_pause(asked)


def _steady_cost(cluster: LimitedCluster, rounds: int) -> str:
    """The interval is short, so that every round has several surveys."""
    found = defaultdict[str, dict[bool, list[float]]](lambda: {True: [], False: []})
    turns = [is_on for n in range(rounds) for is_on in (n % 2 == 0, n % 2 == 1)]
    primary, standby = cluster.settle()
    with Clients(cluster.dsn, WRITE, count=1, pause=0.005) as writer:
        cluster.set_warmup(cache=False)
        cluster.read(standby, _REPORTS)
        with (
            Clients(cluster.dsn, lookup(HOT), count=2, pause=0.01),
            Clients(cluster.direct(standby), lookup(_REPORTS), count=2, pause=0.002) as readers,
        ):
            for is_on in turns:
                print_progress(f"steady state, {'on' if is_on else 'off'}")
                cluster.set_warmup(cache=is_on, interval=2)
                time.sleep(2 + _ROUND_S)
                began = time.monotonic() - _ROUND_S
                found["commits/s"][is_on].append(writer.rate(began, _ROUND_S))
                found["the standby's queries/s"][is_on].append(readers.rate(began, _ROUND_S))
        for is_on in turns:
            cluster.set_warmup(cache=is_on, interval=None)
            primary, standby = cluster.settle()
            asked = time.monotonic()
            cluster.switch_over(primary, standby)
            last, first = _wait_for_commit(cluster, writer, standby, asked)
            found["write downtime, ms"][is_on].append(1000 * (first - last))
            print_progress(f"downtime of {first - last:.2f} s, after {last - asked:.1f} s")
    rows = [
        [name, *(f"{mean(values):.0f} ± {stdev(values):.0f}" for values in each.values())]
        for name, each in found.items()
    ]
    return markdown(("steady state", "on", "off"), rows)


def _idle_cost(cluster: LimitedCluster) -> str:
    """The cost is below the noise, so it is measured with a short interval, and scaled."""
    primary, standby = cluster.settle()
    roles = {"primary": primary, "standby": standby}
    for name in cluster.names:
        cluster.empty_cache(name)
        cluster.read(name, HOT)
    pids = {
        f"{kind} {name}": pid
        for name in cluster.names
        for kind, pid in cluster.status(name)["processes"].items()
    }
    percents = defaultdict[str, float](float)
    reads = defaultdict[str, list[str]](list)
    for is_on in (False, True):
        cluster.set_warmup(cache=is_on, interval=_SHORT_INTERVAL_S)
        if is_on:
            cluster.sql(primary, "CHECKPOINT")
            time.sleep(_IDLE_S)  # The first rounds have work to do.
        before = {name: cluster.disk_reads(name) for name in cluster.names}
        for title, cost in idle.measure(pids, _IDLE_S).items():
            percents[title.split()[1]] += cost.cpu_percent if is_on else -cost.cpu_percent
        for name, count in before.items():
            reads[name].append(str(cluster.disk_reads(name) - count))
    scale = _SHORT_INTERVAL_S / Warmup().interval
    rows = [[role, f"{percents[name] * scale:.2f}", *reads[name]] for role, name in roles.items()]
    return markdown(("idle", "% of a core more", "disk reads, off", "on"), rows)

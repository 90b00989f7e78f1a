"""Measure the memory and CPU use of clusters of three, and the startup time of `up`.

python -m bench.idle --seconds 15
python -m bench.idle --against c77320fb --seconds 60 --cases etcd-sync etcd-sync-busy

A member's CPU time is that of its agent and guard, or of Patroni, and of their sessions in
PostgreSQL. Both have their default timers, and Patroni is measured for a whole number of its loops.
In the busy cases, one client commits 50 times a second; its session is not counted. The case with
entry points also measures a gate, and the watchers of HAProxy and PgBouncer.

`--against` compares the CPU time with that of an earlier commit. Both clusters run at the same
time, so that other load on the machine affects them alike.
"""

import argparse
import compileall
import math
import statistics
import sys
import tempfile
import time
from collections.abc import Mapping, Sequence
from contextlib import AbstractContextManager, ExitStack, suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pgregent
from bench.cpu_time import cpu_seconds, ended_children_cpu_seconds
from bench.signals import exit_on_sigterm
from bench.tables import markdown, print_progress, show_logs_on_failure
from bench.timeout import SHORT_TIMEOUT
from tests.rigs.cluster import servers
from tests.rigs.cluster.cluster import Cluster
from tests.rigs.cluster.configured import HOST, ConfiguredCluster
from tests.rigs.cluster.local_gate import local_gate
from tests.rigs.cluster.local_haproxy import local_haproxy, running
from tests.rigs.cluster.pooler import Pooler
from tests.rigs.cluster.processes import command_line, descendants, pss_bytes
from tests.rigs.releases import extract_source
from tests.rigs.waiting import until

SETTLE_S = 6.0
FIRST_CHECKS_S = 80.0
"""Agents get this long for their first checks and probes, which are no idle cost."""
PATRONI_LOOP_S = 10
UP = "local-sync"
"""The case that `pgregent up` runs."""
SYNCHRONOUS = "etcd-sync"
BUSY = "etcd-sync-busy"
IMPATIENT = "etcd-sync-1s"
"""The case with a failover timeout of 1 s."""
ENTRY_POINTS = "etcd-sync-entry-points"
PATRONI = "patroni"
PATRONI_BUSY = "patroni-busy"
CASES = (UP, SYNCHRONOUS, BUSY, IMPATIENT, ENTRY_POINTS, "etcd-async", PATRONI, PATRONI_BUSY)
_COMMITS_PER_S = 50
_KINDS = ("agent", "guard", "postmaster")
_NAMES = ("n1", "n2", "n3")


@dataclass(frozen=True, slots=True)
class Cost:
    """One process: megabytes of proportional set size, percent of one core, wake-ups per second."""

    pss_mb: float
    cpu_percent: float
    wake_ups: float


@dataclass(frozen=True, slots=True)
class Idle:
    """Each process's cost in each case; and the seconds from `up` to ready, of a new cluster and of
    a resumed one."""

    costs: dict[str, dict[str, Cost]]
    ready_s: dict[str, float]


def _sessions_cpu_seconds(postmaster: int) -> float:
    """Count the postmaster, which forks the sessions, its ended children, and the open sessions."""
    seconds = ended_children_cpu_seconds(postmaster)
    for pid in descendants(postmaster):
        if pid == postmaster or " postgres postgres " in " ".join(command_line(pid)):
            with suppress(OSError):  # The session has just ended.
                seconds += cpu_seconds(pid)
    return seconds


def _used_by(title: str, pid: int) -> float:
    return _sessions_cpu_seconds(pid) if title.startswith("postmaster ") else cpu_seconds(pid)


def _wake_ups(pid: int) -> int:
    """Return how often the process's threads have gone to sleep."""
    statuses = (file.read_text() for file in Path(f"/proc/{pid}/task").glob("*/status"))
    return sum(int(text.partition("\nvoluntary_ctxt_switches:")[2].split()[0]) for text in statuses)


def measure(pids: Mapping[str, int], seconds: float) -> dict[str, Cost]:
    """Let the processes settle, then measure them for `seconds`."""
    time.sleep(SETTLE_S)
    before = {pid: _used_by(title, pid) for title, pid in pids.items()}
    woken = {pid: _wake_ups(pid) for pid in pids.values()}
    start = time.monotonic()
    time.sleep(seconds)
    passed = time.monotonic() - start
    return {
        title: Cost(
            pss_bytes(pid) / 1e6,
            (_used_by(title, pid) - before[pid]) / passed * 100,
            (_wake_ups(pid) - woken[pid]) / passed,
        )
        for title, pid in pids.items()
    }


def _of_members(members: Mapping[str, Mapping[str, int]]) -> dict[str, int]:
    return {f"{kind} {name}": pids[kind] for name, pids in members.items() for kind in _KINDS}


def _measure_up(bin_dir: Path, seconds: float, idle: Idle) -> None:
    with Cluster(bin_dir) as cluster, show_logs_on_failure(cluster):
        idle.ready_s["new cluster"] = cluster.ready_after
        cluster.wait_healthy()
        cluster.stop()
        cluster.start()
        idle.ready_s["resumed"] = cluster.ready_after
        cluster.wait_healthy()
        ps = cluster.ps()
        pids = {"up": ps["up"], **_of_members(ps["members"])}
        idle.costs[UP] = measure(pids, seconds)


def _start_agents(
    stack: ExitStack, bin_dir: Path, case: str, release: Path | None = None
) -> dict[str, int]:
    """Start a cluster that runs until `stack` is closed, and return its processes."""
    store, mode = case.split("-")[:2]
    dynamic: dict[str, Any] = {"synchronous_mode": "quorum" if mode == "sync" else False}
    if case == IMPATIENT:
        dynamic |= SHORT_TIMEOUT
    dcs = "etcd" if store == "etcd" else "local"
    cluster = stack.enter_context(ConfiguredCluster(bin_dir, _NAMES, dynamic, dcs=dcs))
    cluster.start(release=release)
    until("two standbys", lambda: len(cluster.passes("/replica")) == 2, timeout=60)
    members = {name: cluster.get(name, "/pgregent/status")[1]["processes"] for name in _NAMES}
    if case == BUSY:
        stack.enter_context(_commits(cluster))
    return _of_members(members) | (
        _start_entry_points(stack, cluster) if case == ENTRY_POINTS else {}
    )


def _commits(cluster: ConfiguredCluster) -> AbstractContextManager[int]:
    """Run a client that commits, in another database than that of the agents' sessions."""
    script = cluster.base / "commit.sql"
    script.write_text("SELECT pg_logical_emit_message(true, 'bench', '')")
    options = ("--no-vacuum", f"--rate={_COMMITS_PER_S}", "--time=3600", f"--file={script}")
    target = cluster.with_password(dbname="template1")
    return running(cluster.base / "pgbench.log", cluster.bin_dir / "pgbench", *options, target)


def _start_entry_points(stack: ExitStack, cluster: ConfiguredCluster) -> dict[str, int]:
    agents = (f"--agent={HOST}:{port}" for port in cluster.rest.values())
    gate = stack.enter_context(local_gate(cluster.base, *agents))
    haproxy = stack.enter_context(local_haproxy(cluster))
    files = [cluster.file(name) for name in _NAMES]
    pooler = stack.enter_context(Pooler(files, haproxy.port, {"postgres": cluster.password}))
    return {
        "gate": gate.pid,
        "HAProxy's watcher": haproxy.watcher_pid,
        "PgBouncer's watcher": pooler.watcher.pid,
    }


def _measure_agents(bin_dir: Path, seconds: float, case: str) -> dict[str, Cost]:
    with ExitStack() as stack:
        pids = _start_agents(stack, bin_dir, case)
        time.sleep(FIRST_CHECKS_S)
        return measure(pids, seconds)


def _compare_case(bin_dir: Path, seconds: float, case: str, release: Path) -> list[str]:
    """Measure this checkout and the release side by side, and return the row of the table."""
    with ExitStack() as stack:
        clusters = [_start_agents(stack, bin_dir, case, source) for source in (release, None)]
        pids = {f"{title} {pid}": pid for one in clusters for title, pid in one.items()}
        time.sleep(FIRST_CHECKS_S)
        costs = measure(pids, seconds)
    earlier, present = (
        sum(costs[f"{title} {pid}"].cpu_percent for title, pid in one.items()) / len(_NAMES)
        for one in clusters
    )
    return [case, f"{earlier:.2f}", f"{present:.2f}", f"{present / earlier:.2f}"]


def compare(bin_dir: Path, seconds: float, cases: Sequence[str], commit: str) -> str:
    """Return a Markdown table of a member's mean CPU time under `commit` and this checkout."""
    rows: list[list[str]] = []
    with tempfile.TemporaryDirectory(prefix="pgregent-release-") as place:
        Path(place).chmod(0o755)  # The guard runs as PostgreSQL's user.
        release = extract_source(commit, Path(place))
        for source in (release, Path(pgregent.__file__).parent):
            compileall.compile_dir(source, quiet=1)
        for case in cases:
            print_progress(f"measuring {case}")
            rows.append(_compare_case(bin_dir, seconds, case, release))
    return markdown(["CPU % of a core", commit, "this checkout", "ratio"], rows)


def _measure_patroni(bin_dir: Path, seconds: float, case: str) -> dict[str, Cost]:
    dynamic = {"synchronous_mode": True}
    with ConfiguredCluster(bin_dir, _NAMES, dynamic, dcs="etcd") as cluster, ExitStack() as stack:
        cluster.start_patroni(*_NAMES)
        until("two standbys", lambda: len(cluster.passes("/replica")) == 2, timeout=90)
        until("a synchronous standby", lambda: cluster.passes("/sync"), timeout=60)
        pids = {f"postmaster {name}": cluster.postmaster(name) for name in _NAMES}
        for name in _NAMES:
            if (patroni := cluster.node(name).agent) is None:
                raise RuntimeError(f"Patroni has ended on {name}")
            pids[f"agent {name}"] = patroni
        if case == PATRONI_BUSY:
            stack.enter_context(_commits(cluster))
        return measure(pids, math.ceil(seconds / PATRONI_LOOP_S) * PATRONI_LOOP_S)


def run(bin_dir: Path, seconds: float, cases: Sequence[str] = CASES) -> Idle:
    """Measure one cluster after the other: more processes would share more pages."""
    # As after an installation. Compiling at each start leaves the processes larger.
    compileall.compile_dir(Path(pgregent.__file__).parent, quiet=1)
    idle = Idle({}, {})
    for case in cases:
        print_progress(f"measuring {case}")
        if case == UP:
            _measure_up(bin_dir, seconds, idle)
        elif case in (PATRONI, PATRONI_BUSY):
            idle.costs[case] = _measure_patroni(bin_dir, seconds, case)
        else:
            idle.costs[case] = _measure_agents(bin_dir, seconds, case)
    return idle


def report(idle: Idle) -> str:
    """Return the Markdown tables."""
    rows = [[case, *_members_row(costs)] for case, costs in idle.costs.items()]
    header = [
        "member",
        "PSS MB",
        "the guard's part",
        "CPU % of a core",
        "their mean",
        "the sessions' part",
        "wake-ups/s",
    ]
    tables = [markdown(header, rows)]
    others = [
        [title, f"{cost.pss_mb:.1f}", f"{cost.cpu_percent:.2f}", f"{cost.wake_ups:.0f}"]
        for costs in idle.costs.values()
        for title, cost in costs.items()
        if title.split()[0] not in _KINDS
    ]
    if others:
        tables.append(markdown(["idle process", "PSS MB", "CPU % of a core", "wake-ups/s"], others))
    if UP in idle.costs:
        rows = [[name, f"{seconds:.1f}"] for name, seconds in idle.ready_s.items()]
        tables.append(markdown(["from `up` to ready", "seconds"], rows))
    return "\n".join(tables)


def _parts(costs: Mapping[str, Cost], kind: str) -> list[Cost]:
    """Return each member's process of this kind. Patroni has no guard."""
    names = [title.removeprefix("agent ") for title in costs if title.startswith("agent ")]
    return [costs.get(f"{kind} {name}", Cost(0.0, 0.0, 0.0)) for name in names]


def _cpu_of_members(costs: Mapping[str, Cost]) -> list[float]:
    members = zip(*(_parts(costs, kind) for kind in _KINDS), strict=True)
    return [sum(part.cpu_percent for part in member) for member in members]


def _members_row(costs: Mapping[str, Cost]) -> list[str]:
    """Return the range of each figure over the members."""
    pairs = list(zip(_parts(costs, "agent"), _parts(costs, "guard"), strict=True))
    memory = [agent.pss_mb + guard.pss_mb for agent, guard in pairs]
    cpu = _cpu_of_members(costs)
    sessions = max(part.cpu_percent for part in _parts(costs, "postmaster"))
    wake_ups = [agent.wake_ups + guard.wake_ups for agent, guard in pairs]
    guards = max(guard.pss_mb for _, guard in pairs)
    return [
        f"{min(memory):.1f}–{max(memory):.1f}",
        f"{guards:.1f}",
        f"{min(cpu):.2f}–{max(cpu):.2f}",
        f"{statistics.mean(cpu):.2f}",
        f"{sessions:.2f}",
        f"{min(wake_ups):.0f}–{max(wake_ups):.0f}",
    ]


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--seconds", type=float, default=15)
    parser.add_argument("--cases", nargs="+", choices=CASES)
    parser.add_argument("--against", metavar="COMMIT")
    parser.add_argument("--bin-dir", type=Path, default=servers.preferred())
    options = parser.parse_args()
    if options.against is None:
        cases = options.cases or (UP, SYNCHRONOUS, PATRONI)
        sys.stdout.write(report(run(options.bin_dir, options.seconds, cases)))
        return
    cases = options.cases or (SYNCHRONOUS, BUSY)
    if others := sorted({PATRONI, PATRONI_BUSY, ENTRY_POINTS}.intersection(cases)):
        parser.error(f"--against cannot compare the case {others[0]}")
    sys.stdout.write(compare(options.bin_dir, options.seconds, cases, options.against))


if __name__ == "__main__":
    exit_on_sigterm()
    main()

"""Count failed transactions, and measure the longest wait, of pgbench behind two poolers.

python -m bench.pooler --rounds 20

With `--reset`, measure instead what the DISCARD ALL after each transaction costs.
"""

import argparse
import itertools
import os
import signal
import subprocess
import sys
import time
from collections.abc import Callable, Mapping
from contextlib import ExitStack
from dataclasses import dataclass
from pathlib import Path
from tempfile import TemporaryDirectory

import psycopg
from psycopg.conninfo import conninfo_to_dict, make_conninfo

from bench.damping import stop_damping
from bench.pooler_reset import price_of_reset
from bench.signals import exit_on_sigterm
from bench.tables import Figures, describe_machine, markdown, print_progress, show_logs_on_failure
from pgregent.operations.client.cluster_dir import APP, open_cluster
from pgregent.operations.drill.writers import Client, Pace, Writers, create_table
from tests.rigs.cluster import servers
from tests.rigs.cluster.cluster import Cluster
from tests.rigs.cluster.command import clean_environment
from tests.rigs.cluster.faults import kill_node, some
from tests.rigs.cluster.pooler import Pooler
from tests.rigs.cluster.processes import send
from tests.rigs.waiting import until

TIMEOUT_S = 120.0
SETTLE_S = 1.5
"""Seconds of undisturbed load before each change, and after the last one."""
SCRIPT = """\
\\sleep :pause ms
BEGIN;
INSERT INTO pooled VALUES (:client_id, 'pgbench');
SELECT pg_current_xact_id();
COMMIT;
"""


@dataclass(frozen=True, slots=True)
class Group:
    """The clients of one pgbench; each pauses `pause_ms` between its transactions."""

    clients: int
    pause_ms: int
    options: tuple[str, ...] = ()


PER_POOLER = (Group(22, 100), Group(3, 300, ("--connect", "--jobs=3")))


def _command(cluster: Cluster, *words: str) -> None:
    done = cluster.cli(*words, "--force", timeout=TIMEOUT_S)
    assert done.code == 0, done.message


def _change_parameter(cluster: Cluster, number: int) -> None:
    _command(cluster, "edit-config", "--pg", f"shared_buffers={129 + number}MB")
    _command(cluster, "restart", "--pending")


def _terminate(cluster: Cluster, _: int) -> None:
    agent = some(cluster.node(cluster.primary()).agent, "agent")
    send([agent], signal.SIGTERM)
    cluster.wait_gone({agent}, TIMEOUT_S)


def _update(cluster: Cluster, number: int) -> None:
    """A copy of the programs stands in for a newer minor version."""
    copy = servers.copy_programs(cluster.bin_dir, cluster.base / f"minor-{number}")
    _command(cluster, "upgrade", "--to", str(copy))


CHANGES: Mapping[str, Callable[[Cluster, int], None]] = {
    "switchover": lambda cluster, _: _command(cluster, "switchover"),
    "restart": lambda cluster, _: _command(cluster, "restart", "--role", "primary"),
    "parameter": _change_parameter,
    "sigterm": _terminate,
    "minor": _update,
}
"""The planned changes. Each gets the cluster and the number of the round."""


class Pgbench(ExitStack):
    """One pgbench, which aborts a client at its first error. Use as a context manager."""

    def __init__(self, bin_dir: Path, dsn: str, group: Group) -> None:
        super().__init__()
        self._group, self._folder = group, Path(self.enter_context(TemporaryDirectory()))
        (self._folder / "script").write_text(SCRIPT)
        words = ["-n", "-l", "-T", "86400", "-f", "script", f"-Dpause={group.pause_ms}"]
        with (self._folder / "errors").open("wb") as errors:
            self._process = subprocess.Popen(
                [bin_dir / "pgbench", *words, f"-c{group.clients}", *group.options, dsn],
                cwd=self._folder,
                env=clean_environment(),
                stdout=subprocess.DEVNULL,
                stderr=errors,
            )
        self.callback(self._process.wait)
        self.callback(self._process.kill)

    def finish(self) -> int:
        """End the run; return the number of clients that had a failed transaction."""
        self._process.send_signal(signal.SIGALRM)
        code, errors = self._process.wait(TIMEOUT_S), (self._folder / "errors").read_text()
        if errors:
            print_progress(errors)
        return max(errors.count("error: client"), int(code != 0))

    def waits(self) -> list[tuple[float, float]]:
        """Return the end and the duration of each transaction, with the time to connect."""
        ends: dict[str, list[float]] = {}
        for log in self._folder.glob("pgbench_log.*"):
            for line in log.read_text().splitlines():
                client, _, _, _, seconds, microseconds = line.split()
                ends.setdefault(client, []).append(int(seconds) + int(microseconds) / 1e6)
        pairs = (pair for times in ends.values() for pair in itertools.pairwise(times))
        return [(end, end - before - self._group.pause_ms / 1000) for before, end in pairs]


def planned(cluster: Cluster, dsns: list[str], name: str, rounds: int) -> list[str]:
    """Make one kind of change `rounds` times under load; return its row of the table."""
    with ExitStack() as stack:
        pairs = itertools.product(dsns, PER_POOLER)
        runs = [stack.enter_context(Pgbench(cluster.bin_dir, *pair)) for pair in pairs]
        times: list[float] = []
        for number in range(rounds):
            time.sleep(SETTLE_S)
            times.append(time.time())
            CHANGES[name](cluster, number)
            cluster.wait_healthy(TIMEOUT_S)
        time.sleep(SETTLE_S)
        failed = sum(run.finish() for run in runs)
        waits = [wait for run in runs for wait in run.waits()]
    periods = itertools.pairwise([*times, time.time()])
    longest = [max((s for at, s in waits if a <= at < b), default=b - a) for a, b in periods]
    row = [name, *Figures(longest).cells(2), str(len(waits)), str(failed)]
    print_progress(f"{row}; load {os.getloadavg()[0]:.1f}")
    return row


def failover_delay(cluster: Cluster, dsn: str) -> float:
    """Kill the primary's host. Return the seconds from the new primary's first accepting writes to
    the first commit through the pooler."""
    primary, mark = cluster.wait_healthy(TIMEOUT_S), cluster.events.mark()
    with Writers(
        "pooled", [Client(number=n, conninfo=dsn, pace=Pace(rate=100)) for n in (1, 2)]
    ) as writers:
        time.sleep(SETTLE_S)
        killed = kill_node(cluster, primary)
        event = cluster.events.wait(lambda e: e.name == "primary", TIMEOUT_S, mark)
        now = time.monotonic()
        until("a write", lambda: writers.acknowledged_since(now), timeout=TIMEOUT_S)
    term = event.body["term"]
    first = min(a.end for a in writers.history if a.end > killed and a.timeline == term)
    return first + time.time() - time.monotonic() - event.body["ts"]


def run(bin_dir: Path, names: list[str], rounds: int) -> str:
    """Return the Markdown table."""
    with Cluster(bin_dir, arguments=["--pooler"]) as cluster, show_logs_on_failure(cluster):
        folder = open_cluster(cluster.dir)
        files = [folder.agent_file(node.name) for node in folder.nodes]
        with Pooler(files, folder.entry_port, {APP: folder.secret(APP)}) as second:
            passfile = second.base / "pgpass"
            passfile.touch(0o600)
            passfile.write_text(f"*:*:*:{APP}:{folder.secret(APP)}\n")
            parts = conninfo_to_dict(cluster.dsn) | {"port": second.port, "passfile": passfile}
            dsns = [cluster.dsn, make_conninfo(**parts)]
            with psycopg.connect(cluster.dsn, autocommit=True) as conn:
                conn.execute(create_table("pooled"))
            primary = cluster.wait_healthy(TIMEOUT_S)
            known = lambda: second.name in cluster.status(primary)["poolers"]  # noqa: E731
            until("the second pooler", known, timeout=TIMEOUT_S)
            rows = [planned(cluster, dsns, name, rounds) for name in names if name in CHANGES]
            if "failover" in names:
                stop_damping(cluster)
                delays = [failover_delay(cluster, cluster.dsn) for _ in range(rounds)]
                rows.append(["failover: after the new primary", *Figures(delays).cells(2), "", ""])
    heads = ["change", "rounds", "median s", "95th percentile", "worst", "transactions", "failed"]
    return markdown(heads, rows)


def main() -> None:
    names = [*CHANGES, "failover"]
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rounds", type=int, default=20)
    parser.add_argument("--only", nargs="+", choices=names, default=names)
    parser.add_argument("--reset", action="store_true", help="measure the price of DISCARD ALL")
    parser.add_argument("--bin-dir", type=Path, default=servers.preferred())
    options = parser.parse_args()
    print_progress(describe_machine(options.bin_dir))
    if options.reset:
        sys.stdout.write(price_of_reset(options.bin_dir, options.rounds))
    else:
        sys.stdout.write(run(options.bin_dir, options.only, options.rounds))


if __name__ == "__main__":
    exit_on_sigterm()
    main()

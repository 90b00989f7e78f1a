"""Measure the CPU time that the gate and HAProxy take to forward a transaction.

python -m bench.forwarding --rounds 3 --seconds 10

pgbench's eight clients send `SELECT 1` through each in turn. HAProxy only forwards here: it runs no
health checks. Then they open a connection for each transaction.
"""

import argparse
import re
import statistics
import subprocess
import time
from pathlib import Path

from bench.signals import exit_on_sigterm
from bench.tables import markdown, print_progress
from tests.rigs.cluster import servers
from tests.rigs.cluster.configured import HOST, ConfiguredCluster
from tests.rigs.cluster.local_gate import local_gate
from tests.rigs.ports import free_port

_HAPROXY = """\
listen primary
    bind {host}:{port}
    mode tcp
    timeout connect 5s
    timeout client 1m
    timeout server 1m
    server n1 {host}:{server}
"""


def _cpu_seconds(pid: int) -> float:
    return time.clock_gettime(~pid << 3 | 2)


def _microseconds(cluster: ConfiguredCluster, port: int, pid: int, *options: str) -> float:
    (script := cluster.base / "select.sql").write_text("SELECT 1")
    options = ("--no-vacuum", "--client=8", f"--file={script}", *options)
    pgbench = (cluster.bin_dir / "pgbench", *options, cluster.with_password(host=HOST, port=port))
    before = _cpu_seconds(pid)
    output = subprocess.check_output(pgbench, text=True)
    [count] = re.findall(r"actually processed: (\d+)", output)
    return (_cpu_seconds(pid) - before) / int(count) * 1e6


def run(bin_dir: Path, rounds: int, seconds: int) -> str:
    found: dict[str, list[float]] = {"gate": [], "HAProxy": []}
    connecting: dict[str, list[float]] = {name: [] for name in found}
    duration = f"--time={seconds}"
    with ConfiguredCluster(bin_dir, ("n1",)) as cluster:
        cluster.start().wait_passing("/primary")
        port, file = free_port(), cluster.base / "haproxy.cfg"
        file.write_text(_HAPROXY.format(host=HOST, port=port, server=cluster.ports["n1"]))
        with (
            subprocess.Popen(["haproxy", "-q", "-db", "-f", file]) as haproxy,
            local_gate(cluster.base, f"--agent={cluster.members['n1'].api_url}") as gate,
        ):
            try:
                gate.wait_logged("the primary is")
                ways = {"gate": (gate.port, gate.pid), "HAProxy": (port, haproxy.pid)}
                for name in [*ways] * rounds:
                    found[name].append(_microseconds(cluster, *ways[name], duration))
                    connecting[name].append(
                        _microseconds(cluster, *ways[name], duration, "--connect")
                    )
                    print_progress(f"{name}: {found[name][-1]:.1f} µs")
            finally:
                haproxy.kill()
    rows = [
        (name, *(f"{statistics.median(each[name]):.1f}" for each in (found, connecting)))
        for name in found
    ]
    return markdown(
        ("proxy", "median µs of CPU time for a transaction", "with its own connection"), rows
    )


def main() -> None:
    parser = argparse.ArgumentParser(prog="python -m bench.forwarding", description=__doc__)
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--seconds", type=int, default=10)
    parser.add_argument("--bin-dir", type=Path, default=servers.preferred())
    options = parser.parse_args()
    print(run(options.bin_dir, options.rounds, options.seconds), end="")


if __name__ == "__main__":
    exit_on_sigterm()
    main()

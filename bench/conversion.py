"""Compare the write downtime of a plain server's conversion with that of `pg_ctl restart`.

python -m bench.conversion --rounds 10
"""

import argparse
import statistics
import sys
import time
from collections.abc import Generator
from contextlib import ExitStack, contextmanager
from pathlib import Path

import psycopg
from psycopg.conninfo import make_conninfo

from bench.signals import exit_on_sigterm
from bench.tables import markdown, print_progress
from pgregent.drill.downtime import measure_downtime
from pgregent.drill.writers import ENTRY, Pace
from tests.rigs.cluster import servers
from tests.rigs.cluster.command import run_cli
from tests.rigs.cluster.writers import CREATE, Writers
from tests.rigs.postgresql.plain_server import PlainServer, plain_servers
from tests.rigs.waiting import until

TARGET_S = 2.0
_PACE = Pace(rate=100.0, connect_timeout=10.0, query_timeout=30.0)
_COMMITS = 100


def measure(server: PlainServer) -> tuple[float, float]:
    """Return the downtimes of a restart, and then of the conversion, for an ordinary role."""
    server.pg_ctl("start")
    server.sql("CREATE ROLE app LOGIN PASSWORD 'app'")
    server.sql("CREATE DATABASE app OWNER app")
    dsn = make_conninfo(server.dsn, user="app", password="app", dbname="app")
    with psycopg.connect(dsn, autocommit=True) as conn:
        conn.execute(CREATE.encode())
    found: list[float] = []
    with Writers(dsn, through_entry=2, pace=_PACE) as writers:
        with _downtime(writers, found):
            server.pg_ctl("restart", "-m", "fast")
        with ExitStack() as running, _downtime(writers, found):
            done = run_cli("adopt", "--standalone", str(server.file))
            assert done.code == 0, done.message
            running.enter_context(server.agent())
    return found[0], found[1]


@contextmanager
def _downtime(writers: Writers, found: list[float]) -> Generator[None]:
    """Append the longest time without a commit around the block to `found`."""
    _wait_for_commits(writers)
    began = time.monotonic()
    yield
    _wait_for_commits(writers)
    found.append(measure_downtime(writers.history, ENTRY, began, time.monotonic()).gap)


def _wait_for_commits(writers: Writers) -> None:
    since = time.monotonic()
    until("the clients commit", lambda: writers.acknowledged_since(since, ENTRY) >= _COMMITS)


def report(rounds: list[tuple[float, float]]) -> str:
    """Return the Markdown table."""
    restart, conversion = (statistics.median(seconds) for seconds in zip(*rounds, strict=True))
    verdict = "met" if conversion - restart <= TARGET_S else "missed"
    heads = ["rounds", "`pg_ctl restart` s", "conversion s", f"at most {TARGET_S:g} s more"]
    return markdown(heads, [[str(len(rounds)), f"{restart:.2f}", f"{conversion:.2f}", verdict]])


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rounds", type=int, default=10)
    parser.add_argument("--bin-dir", type=Path, default=servers.preferred())
    options = parser.parse_args()
    rounds: list[tuple[float, float]] = []
    for number in range(1, options.rounds + 1):
        with plain_servers(options.bin_dir) as made:
            rounds.append(measure(PlainServer(made, "a")))
        print_progress(f"{number}: restart and conversion: {rounds[-1]}")
    sys.stdout.write(report(rounds) + "\n")


if __name__ == "__main__":
    exit_on_sigterm()
    main()

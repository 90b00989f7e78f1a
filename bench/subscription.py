"""Measure how many transactions a subscription applies per second, with synchronous_commit `off`
and `on`. Needs root.

python -m bench.subscription --round-trips 0,1,10,80 --seconds 3

The subscriber has one synchronous standby, behind a switch that delays the packets. Its publisher
has a backlog of transactions with one row each. No agent runs, because it takes no part in a
commit.
"""

import argparse
import os
import shutil
import time
from collections.abc import Generator, Sequence
from contextlib import ExitStack, contextmanager
from pathlib import Path

from psycopg import sql

from bench.hosts.network import Network
from bench.signals import exit_on_sigterm
from bench.tables import describe_machine, markdown, print_progress
from bench.workloads import value
from pgregent.postgres.programs import installation
from tests.rigs.cluster import servers
from tests.rigs.cluster.plain import PlainServer, own, require
from tests.rigs.places import make_directory
from tests.rigs.ports import free_port
from tests.rigs.waiting import until

BACKLOG = 200_000
LEVELS = ("off", "on")
_TABLE = "CREATE TABLE orders (key int PRIMARY KEY, token text)"
_WRITE = f"""
DO $$ BEGIN
    FOR key IN 1..{BACKLOG} LOOP INSERT INTO orders VALUES (key, md5(key::text)); COMMIT; END LOOP;
END $$"""
_APPLIED = "SELECT coalesce(max(key), 0) FROM orders"
_BEFORE_BACKLOG = "before_backlog"
"""A slot that stays at the beginning of the backlog. Each measurement reads a copy of it."""


@contextmanager
def _servers(
    bin_dir: Path, network: Network, parent: Path
) -> Generator[tuple[PlainServer, PlainServer]]:
    """Yield the publisher and the subscriber, which share a host."""
    with ExitStack() as stack:
        root = make_directory("pgregent-subscription-", parent)
        stack.callback(shutil.rmtree, root)
        own(root)
        bin_dir = installation.reachable_bin_dir(bin_dir, installation.service_owner(), root)
        near, far, _ = network.hosts
        publisher, subscriber, standby = (
            PlainServer(root, name, free_port(), bin_dir, "bench", {"wal_level": level}, host)
            for name, level, host in (
                ("publisher", "logical", near),
                ("subscriber", "replica", near),
                ("standby", "replica", far),
            )
        )
        for server in (publisher, subscriber, standby):
            stack.callback(server.kill)
        for server in (publisher, subscriber):
            server.initdb()
            (server.data_dir / "pg_hba.conf").write_text(
                "host all,replication all all scram-sha-256\n"
            )
            server.start()
        standby.clone_of(subscriber)
        standby.start()
        require(subscriber, [standby])
        yield publisher, subscriber


def _write_backlog(publisher: PlainServer) -> None:
    with publisher.connect() as conn:
        conn.execute(f"{_TABLE}; CREATE PUBLICATION orders FOR TABLE orders".encode())
        value(conn, f"SELECT pg_create_logical_replication_slot('{_BEFORE_BACKLOG}', 'pgoutput')")
        conn.execute("SET synchronous_commit = off")
        conn.execute(_WRITE.encode())
        conn.execute("CHECKPOINT")


def _commits_per_second(
    publisher: PlainServer, subscriber: PlainServer, level: str, seconds: float
) -> float:
    with publisher.connect() as conn:
        value(conn, f"SELECT pg_copy_logical_replication_slot('{_BEFORE_BACKLOG}', 'measured')")
    with subscriber.connect() as conn:
        conn.execute(_TABLE.encode())
        conn.execute(
            f"CREATE SUBSCRIPTION measured CONNECTION {sql.quote(publisher.conninfo)}"
            " PUBLICATION orders"
            f" WITH (create_slot = false, copy_data = false, synchronous_commit = {level})".encode()
        )
        first = applied = until("the worker applies rows", lambda: value(conn, _APPLIED))
        began = time.monotonic()
        while applied < BACKLOG and time.monotonic() - began < seconds:
            time.sleep(0.02)
            applied = value(conn, _APPLIED)
        rate = (applied - first) / (time.monotonic() - began)
        conn.execute("DROP SUBSCRIPTION measured")
        conn.execute("DROP TABLE orders")
    return rate


def run(bin_dir: Path, round_trips: Sequence[int], seconds: float, parent: Path) -> str:
    machine = describe_machine(bin_dir)
    rows: list[list[str]] = []
    with Network(0) as network, _servers(bin_dir, network, parent) as (publisher, subscriber):
        _write_backlog(publisher)
        for round_trip in round_trips:
            with network.delayed(round_trip):
                rates = [_commits_per_second(publisher, subscriber, one, seconds) for one in LEVELS]
            rows.append([f"{round_trip} ms", *(f"{rate:,.0f}" for rate in rates)])
            print_progress(", ".join(rows[-1]))
    header = ("added round trip to the standby", *(f"commits/s with `{one}`" for one in LEVELS))
    return f"{machine}\n\n{markdown(header, rows)}"


def _milliseconds(text: str) -> list[int]:
    values = [int(word) for word in text.split(",")]
    if not all(0 <= one <= 255 for one in values):
        raise argparse.ArgumentTypeError("expected milliseconds from 0 to 255")
    return values


def main() -> None:
    parser = argparse.ArgumentParser(prog="python -m bench.subscription", description=__doc__)
    parser.add_argument("--round-trips", type=_milliseconds, default="0,1,10,80", metavar="MS,…")
    parser.add_argument("--seconds", type=float, default=3)
    parser.add_argument("--bin-dir", type=Path, default=servers.preferred())
    parser.add_argument("--disk", type=Path, default="/var/tmp", help="where the servers' files go")
    options = parser.parse_args()
    if os.geteuid() != 0:
        parser.error("root is needed, to create network namespaces")
    print(run(options.bin_dir, options.round_trips, options.seconds, options.disk), end="")


if __name__ == "__main__":
    exit_on_sigterm()
    main()

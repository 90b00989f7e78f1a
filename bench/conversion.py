"""Compare the write downtime of a plain server's conversion with that of `pg_ctl restart`.

python -m bench.conversion --rounds 10
"""

import sys
from contextlib import ExitStack

import psycopg
from psycopg.conninfo import make_conninfo

from bench.planned_downtime import parse_options, recording_downtime, report
from bench.signals import exit_on_sigterm
from bench.tables import print_progress
from pgregent.operations.drill.writers import Pace
from tests.rigs.cluster.command import run_cli
from tests.rigs.cluster.writers import CREATE, Writers
from tests.rigs.postgresql.plain_server import PlainServer, plain_servers

_PACE = Pace(rate=100.0, connect_timeout=10.0, query_timeout=30.0)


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
        with recording_downtime(writers, found):
            server.pg_ctl("restart", "-m", "fast")
        with ExitStack() as running, recording_downtime(writers, found):
            done = run_cli("adopt", "--standalone", str(server.file))
            assert done.code == 0, done.message
            running.enter_context(server.agent())
    return found[0], found[1]


def main() -> None:
    options = parse_options(__doc__)
    rounds: list[tuple[float, float]] = []
    for number in range(1, options.rounds + 1):
        with plain_servers(options.bin_dir) as made:
            rounds.append(measure(PlainServer(made, "a")))
        print_progress(f"{number}: restart and conversion: {rounds[-1]}")
    sys.stdout.write(report(rounds, "`pg_ctl restart`", "conversion") + "\n")


if __name__ == "__main__":
    exit_on_sigterm()
    main()

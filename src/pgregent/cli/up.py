"""`pgregent up`: create or resume a cluster on this machine, and supervise it."""

from pathlib import Path
from typing import Any

import click

from pgregent.cli.help_text import Command
from pgregent.cli.options import dir_option, failover_timeout_option, wal_segment_size_option
lazy from pgregent.operations.client.cluster_dir import resolve_dir
lazy from pgregent.setup.up.event_log import JsonPrinter, PrettyPrinter
lazy from pgregent.setup.up.plan import UpOptions
lazy from pgregent.setup.up.prepare import prepare
lazy from pgregent.setup.up.running import run_cluster


@click.command(
    "up",
    cls=Command,
    examples={
        "Create or start a cluster of three members in ./pgregent-data.": "pgregent up",
        "Run five members in three sites, on free ports.": (
            "pgregent up --nodes 5 --sites a,a,b,b,c \\\n    --entry-port 0 --port-base 0 demo"
        ),
    },
)
@click.argument(
    "directory_argument",
    metavar="[DIR]",
    required=False,
    help="The cluster's directory; the same as -d.",
)
@dir_option
@click.option("--nodes", type=int, metavar="N", help="Number of members, 1 to 7 [default: 3].")
@click.option(
    "--sites",
    metavar="A,A,B",
    help="Give each member a site, and keep every commit in two of them.",
)
@click.option(
    "--bin-dir",
    metavar="PATH",
    help="Directory of the PostgreSQL binaries [default: those installed with pgregent, else the "
    "newest on the system].",
)
@click.option(
    "--entry-port",
    type=int,
    metavar="P",
    help="Port for applications: read-write on P, read-only on P+1; 0 picks free ports [default: "
    "5435].",
)
@click.option(
    "--port-base",
    type=int,
    metavar="P",
    help="First PostgreSQL port; 0 picks free ports, also for the REST API [default: 5441].",
)
@click.option(
    "--rest-port-base",
    type=int,
    metavar="P",
    help="First port of the agents' REST API; 0 picks free ports [default: 8008].",
)
@click.option("--scope", metavar="NAME", help="Name of the cluster [default: pgregent].")
@click.option(
    "--pooler",
    is_flag=True,
    help="Also run PgBouncer, on the entry port + 2, so that switchovers and restarts fail no "
    "transaction. Not remembered for the next start.",
)
@wal_segment_size_option
@failover_timeout_option("6s")
@click.option("--json", "as_json", is_flag=True, help="Print events as JSON, one object per line.")
def command(
    directory_argument: str | None, directory: str | None, as_json: bool, **wished: Any
) -> None:
    """Run a PostgreSQL cluster on this machine.

    Creates a cluster in DIR (default: $PGREGENT_DIR, else ./pgregent-data), or starts the existing
    one with its data and its original options. The command stays in the foreground and restarts any
    process that dies. Ctrl-C stops the cluster. If `up` itself dies, the cluster keeps running, and
    the next `up` takes it over.

    `up` prints `ready` once the cluster accepts writes and, unless it has only one member, a
    failover would work. While no failover is possible yet, it prints `writable` with the connection
    string, and then what is missing.
    """
    if wished["bin_dir"] is not None:
        wished["bin_dir"] = Path(wished["bin_dir"]).expanduser().absolute()
    cluster, lock = prepare(resolve_dir(directory_argument, directory), UpOptions(**wished))
    printer = JsonPrinter() if as_json else PrettyPrinter()
    try:
        code = run_cluster(cluster, printer)
    finally:
        printer.close()
        lock.release()
    raise SystemExit(code)

"""`pgregent drill`: inject faults into a running cluster, and measure the effect on clients."""

import os
import time
from collections.abc import Callable, Generator, Sequence
from contextlib import contextmanager
from dataclasses import replace
from pathlib import Path

import click
lazy from rich.console import Console
lazy from rich.text import Text

from pgregent.cli.help_text import Command
from pgregent.cli.options import print_table
from pgregent.cli.target import target_options
from pgregent.core.errors import Refused
from pgregent.operations.client.target import Target, poll_agents
from pgregent.operations.drill.faults import FAULTS
lazy from pgregent.operations.client.cluster_dir import write_file
lazy from pgregent.operations.drill.cluster import check
lazy from pgregent.operations.drill.page import page
lazy from pgregent.operations.drill.report import Report, as_json, count_rows, read_previous
lazy from pgregent.operations.drill.report import report as make_report
lazy from pgregent.operations.drill.rounds import Round
lazy from pgregent.operations.drill.run import INTERRUPTED, Drill, run
lazy from pgregent.operations.drill.summary import (
    NOT_SYNCHRONOUS,
    headline,
    record_summary,
    row_summary,
)
lazy from pgregent.operations.drill.table import APPLICATION

_EXIT_NOT_HEALTHY = 1
_EXIT_LOST = 3
_EXIT_INTERRUPTED = 130


@click.command(
    "drill",
    cls=Command,
    examples={
        "Inject each usual fault once into the cluster of `up`.": "pgregent drill",
        "Kill the primary's PostgreSQL five times.": "pgregent drill --fault postgres --rounds 5",
    },
)
@target_options
@click.option(
    "--fault",
    "faults",
    type=click.Choice(list(FAULTS)),
    multiple=True,
    help="Inject only this fault. Repeatable [default: all except `partition`].",
)
@click.option(
    "--rounds",
    type=click.IntRange(min=1),
    default=1,
    metavar="N",
    show_default=True,
    help="How many times to inject each fault.",
)
def command(target: Target, faults: Sequence[str], rounds: int) -> None:
    """Inject faults, and measure the write downtime they cause.

    Test clients insert rows through the entry point while the faults are injected one by one. Each
    fault can interrupt all clients of the cluster. At the end, every acknowledged row must exist
    exactly once. The drill creates and drops the schema `pgregent_drill` for these rows. Ctrl-C
    undoes the current fault and ends the drill.

    With -d, the drill uses a running cluster from `up`. With -c, it uses a staging cluster: set
    `pgregent.drill: true` on all members, and point PGHOST, PGPORT, PGUSER and PGPASSWORD at the
    entry point.

    `postgres` and `agent` kill that process; `node` kills both and the guard. `freeze` suspends the
    member, `site` all members in the primary's site (if there are two sites), and `dcs` the DCS for
    5 s (only with -d). `twice` kills PostgreSQL on the primary, then at once on the new primary.
    `partition` isolates the primary's host from the other members. It runs only on request, and
    needs a separate host per member and agents that run as root.

    `freeze`, `site` and `partition` last 4 s longer than the failover timeout, so that they cause a
    failover. With -c, Ctrl-C does not shorten them.

    After each round, the drill checks that the downtime in the agents' history is within 0.5 s of
    the clients'. The report has the result, which does not change the exit code.

    The report is saved as HTML and JSON in DIR/drills (with -c: ./drills). The exit code is 0 if no
    row was lost and the cluster is healthy again, 1 if the cluster did not recover fully, and 3 if
    rows are lost or wrong.
    """
    possible = _possible_faults(target)
    if impossible := set(faults) - set(possible):
        raise Refused(
            f"--fault {min(impossible)}: not possible in this cluster; use {', '.join(possible)}"
        )
    chosen = list(dict.fromkeys(faults)) or [f for f in possible if f != "partition"]
    check(target)
    conninfo = f"{_client_conninfo(target)} application_name='{APPLICATION}'"
    with _progress() as show_progress:
        drill = run(target, conninfo, chosen * rounds, show_progress, _show_round)
    folder = target.directory.path if target.directory else Path.cwd()
    raise SystemExit(_finish(drill, target.scope, folder / "drills"))


def _possible_faults(target: Target) -> list[str]:
    """Return the faults that can be injected into this cluster."""
    never = {"switchover"} if len(target.agents) == 1 else set[str]()
    never.add("dcs" if target.directory is None else "partition")
    if (best := poll_agents(target).best) is None or len(best.sites) < 2:
        never.add("site")
    return [fault for fault in FAULTS if fault not in never]


def _client_conninfo(target: Target) -> str:
    """Return the clients' connection string. It includes the password, because libpq would prefer
    PGPASSWORD to a password file."""
    if target.directory is not None:
        return replace(target.directory, pooler_port=None).dsn(show_password=True)
    if not os.environ.get("PGHOST"):
        raise Refused(
            "PGHOST is not set: set PGHOST, PGPORT, PGUSER and PGPASSWORD so that `psql` reaches "
            "the entry point; the drill's clients connect the same way"
        )
    return ""


@contextmanager
def _progress() -> Generator[Callable[[str], None]]:
    """Yield a function that updates a status line, if standard error is a terminal."""
    console = Console(stderr=True)
    if not console.is_terminal:
        yield lambda _: None
        return
    with console.status("") as status:
        yield lambda text: status.update(Text(text))


def _show_round(result: Round) -> None:
    clock = time.strftime("%H:%M:%S", time.localtime(result.at))
    click.echo(
        f"{clock}  {result.fault:<10}  {', '.join(result.members):<6}  write downtime "
        f"{result.outage_ms} ms, recorded {result.recorded}, healthy again after {result.whole_s} s"
    )


def _finish(drill: Drill, scope: str, folder: Path) -> int:
    """Print and save the results, and return the exit code."""
    rows = count_rows(drill)
    if drill.rounds:
        found = make_report(drill, scope, read_previous(folder))
        _show_table(found)
        _save(found, drill, folder)
        click.echo(record_summary(drill.rounds))
    if drill.trouble:
        click.echo(f"Ended early. {drill.trouble}", err=True)
    click.echo(f"{headline(rows, drill.trouble)}: {row_summary(rows)}")
    if rows.lost and not drill.synchronous:
        click.echo(NOT_SYNCHRONOUS)
    if drill.violations:
        return _EXIT_LOST
    if drill.trouble:
        return _EXIT_INTERRUPTED if drill.trouble == INTERRUPTED else _EXIT_NOT_HEALTHY
    return 0


def _show_table(report: Report) -> None:
    def ms(value: float | None) -> str:
        return "" if value is None else f"{value:5.0f} ms"

    rows = [
        {
            "Fault": of_all.fault,
            "Rounds": of_all.rounds,
            "Write downtime": ms(of_all.outage_ms.median),
            "95 %": ms(of_all.outage_ms.p95),
            "Worst": ms(of_all.outage_ms.worst),
            "Last time": ms(report.previous_median(of_all.fault)),
            "Recovered after": f"{of_all.whole_s.worst:5.1f} s",
            "Errors": of_all.errors,
        }
        for of_all in report.faults
    ]
    print_table(f"Drill of {report.scope}", [*rows[0]], rows)


def _save(report: Report, drill: Drill, folder: Path) -> None:
    folder.mkdir(exist_ok=True)
    name = time.strftime("%Y%m%dT%H%M%SZ", time.gmtime(drill.began))
    write_file(folder / f"{name}.json", as_json(report))
    write_file(folder / f"{name}.html", page(report, drill))
    click.echo(f"Report: {folder / name}.html")

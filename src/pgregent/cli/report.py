"""`pgregent report`: one archive with all that a maintainer needs after an incident."""

import asyncio
import io
import sys
import time
from collections.abc import Callable
from contextlib import redirect_stdout, suppress
from pathlib import Path

import click

from pgregent.cli.doctor import finding_lines, work_lines
from pgregent.cli.help_text import Command
from pgregent.cli.history import print_history
from pgregent.cli.options import dir_option
from pgregent.cli.target import config_option
from pgregent.cli.why import explanation_lines
from pgregent.common.messages.report import ReadMember
from pgregent.common.utilities.durations import parse_duration
from pgregent.common.utilities.typed_times import parse_time
from pgregent.core.errors import Refused, Unavailable
from pgregent.operations.client.output import listed, warn
from pgregent.operations.doctor.report import build_report
from pgregent.operations.report import archive
from pgregent.operations.report.collect import Collected, collect
from pgregent.operations.report.contents import Contents, file_name
from pgregent.operations.report.place import find_place


@click.command(
    "report",
    cls=Command,
    examples={
        "Collect the last two hours.": "pgregent report --since 2h",
        "Collect all since an incident began, with PostgreSQL's log.": (
            "pgregent report --since '2026-12-18 17:52 Europe/Berlin' \\\n"
            "    --postgresql-log -o incident.tar.gz"
        ),
    },
)
@dir_option
@config_option
@click.option(
    "-o",
    "--output",
    metavar="FILE",
    help="The archive to create, or - for standard output [default: "
    "pgregent-report-CLUSTER-TIME.tar.gz].",
)
@click.option(
    "--since",
    metavar="DURATION|TIME",
    default="7d",
    show_default=True,
    help="How far back the events and the agents' logs go: 90min, 12h, 2d, or a time with its "
    "zone, as in '2026-03-01 14:00 Europe/Berlin'.",
)
@click.option(
    "--postgresql-log",
    is_flag=True,
    help="Add the last megabyte of each member's PostgreSQL log. It can contain users' data, such "
    "as statements and rows.",
)
def command(
    directory: str | None,
    config_file: str | None,
    output: str | None,
    since: str,
    postgresql_log: bool,
) -> None:
    """Write an archive for a bug report, with the members' state and logs.

    The archive has the versions, the configuration without passwords and keys, the output of `why`,
    `doctor` and `history`, the register, and all members' events and agent logs in order of time.
    Its first file names whatever is missing. Each log is cut to its newest entries, at most 2 MB.

    Works while the cluster is broken, and changes nothing. If this host's agent is down, its files
    are read directly, so run the command as root or as the agent's user. The exit code is 1 if the
    archive has nothing from any member.
    """
    began = time.monotonic()
    asked = ReadMember(since=parse_since(since, time.time()), postgresql_log=postgresql_log)
    if output == "-" and sys.stdout.isatty():
        raise Refused("-o -: standard output is a terminal; redirect it to a file")
    place = find_place(directory=directory, config_file=config_file)
    now = time.strftime("%Y%m%dT%H%M%SZ", time.gmtime())
    folder = f"pgregent-report-{file_name(place.target.scope)}-{now}"
    path = None if output == "-" else Path(output or f"{folder}.tar.gz")
    if path is not None:
        archive.check_destination(path)

    def show_progress(text: str) -> None:
        warn(f"{time.monotonic() - began:5.1f} s  {text}")

    found = asyncio.run(collect(place, asked, command_outputs, show_progress))
    contents = Contents(found)
    packed = archive.pack(folder, contents.files, found.taken_at)
    if contents.missing:
        warn(listed("the report lacks:", contents.missing))
    if path is None:
        sys.stdout.buffer.write(packed)
        sys.stdout.buffer.flush()
    else:
        archive.save(path, packed)
        click.echo(f"wrote {path} ({len(packed) // 1000 + 1} kB); read it before you share it")
    if not found.parts and found.statuses.best is None:
        raise Unavailable("agents", "the report has nothing from any member; try another host")


def parse_since(text: str, now: float) -> float:
    """Return the Unix time that the value of --since stands for. Raises Refused."""
    text = text.strip()
    with suppress(ValueError):
        return max(0.0, now - parse_duration(text, needs_unit=True))
    named = parse_time(text, "--since", otherwise="a duration as in 90min, 12h or 2d")
    since = max(0.0, named.timestamp())
    if since > now:
        raise Refused(f"--since: {text} is in the future; check the time and its zone")
    return since


def command_outputs(found: Collected) -> dict[str, str]:
    """Return what `why`, `doctor` and `history` print, by file name. Note in `found` what fails."""
    if found.statuses.best is None:
        found.missing.append("why, doctor and history: no agent answers")
        return {}
    commands: dict[str, Callable[[Collected], str]] = {"why": _why, "history": _history}
    if found.doctor is not None:
        commands["doctor"] = _doctor
    outputs: dict[str, str] = {}
    for name, render in commands.items():
        try:
            outputs[f"{name}.txt"] = render(found)
        except Exception as error:
            # The report may be about this very bug.
            found.missing.append(f"{name}: unexpected error: {error!r}")
    return outputs


def _why(found: Collected) -> str:
    return "\n".join(explanation_lines(found.statuses)) + "\n"


def _history(found: Collected) -> str:
    with redirect_stdout(io.StringIO()) as printed:
        print_history(found.scope, found.statuses, "pretty", found.stalls)
    return printed.getvalue()


def _doctor(found: Collected) -> str:
    assert found.doctor is not None
    findings, cluster = found.doctor
    report = build_report(found.scope, findings, cluster)
    work = {name: facts.work for name, facts in cluster.facts.items()} if cluster else {}
    tolerance = found.statuses.judged.tolerance
    return "\n".join((*finding_lines(report, tolerance), *work_lines(work))) + "\n"

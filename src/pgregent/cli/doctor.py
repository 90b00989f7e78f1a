"""`pgregent doctor`: what endangers the cluster, with the exit codes of a monitoring plugin."""

import asyncio
import traceback
from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import asdict
from typing import Any

import click

from pgregent.cli.help_text import Command
from pgregent.cli.options import format_option, print_json
from pgregent.cli.target import target_options
from pgregent.common.client.statuses import fetch_statuses
from pgregent.common.periodic.status import WorkStatus
from pgregent.core.errors import Refused, Unavailable
from pgregent.member.config.closest_name import did_you_mean
from pgregent.member.health.finding_kinds import (
    CRITICAL,
    INTERNAL_ERROR,
    KINDS,
    OK,
    UNKNOWN,
    WARNING,
    why_not_ignored,
)
from pgregent.member.health.findings import format_list
from pgregent.operations.client.health import headline
from pgregent.operations.client.target import Target
from pgregent.operations.doctor.examine import examine
from pgregent.operations.doctor.report import Report, build_report

EXIT_CODES = {OK: 0, WARNING: 1, CRITICAL: 2, UNKNOWN: 3}


class _Plugin(Command):
    """Exits with code 3 after any error: monitoring would take 1 or 2 for the cluster's state."""

    def parse_args(self, ctx: click.Context, args: list[str]) -> list[str]:
        try:
            return super().parse_args(ctx, args)
        except click.UsageError as error:
            error.show()
            ctx.exit(EXIT_CODES[UNKNOWN])

    def invoke(self, ctx: click.Context) -> Any:
        try:
            return super().invoke(ctx)
        except BrokenPipeError, click.ClickException:
            raise
        except (Refused, Unavailable, OSError) as error:
            click.echo(f"pgregent: error: {error}", err=True)
            ctx.exit(EXIT_CODES[UNKNOWN])
        except Exception:
            traceback.print_exc()
            click.echo(f"pgregent: internal error: {KINDS[INTERNAL_ERROR].remedy}", err=True)
            ctx.exit(EXIT_CODES[UNKNOWN])


@click.command(
    "doctor",
    cls=_Plugin,
    examples={
        "Run all checks.": "pgregent doctor",
        "Print JSON for monitoring, without one kind of finding.": (
            "pgregent doctor --format json --ignore no_archive"
        ),
    },
)
@target_options
@format_option("pretty", "json")
@click.option(
    "--ignore",
    multiple=True,
    metavar="KIND",
    help="Omit the findings of this kind, which `doctor` prints in brackets. It adds to "
    "pgregent.doctor.ignore. Repeatable.",
)
@click.option("--work", is_flag=True, help="Also list each agent's background work.")
def command(target: Target, form: str, ignore: tuple[str, ...], work: bool) -> None:
    """Find risks to the cluster's data and availability.

    Checks redundancy, lag, the archive, backups, slots, disks, certificates, the DCS, versions,
    pending restarts, settings, access, databases and poolers, and tries whether each member could
    start again and log in to the others. In a standby cluster, says whether it could serve as the
    primary now, and how many seconds of commits it would lack. Gives a remedy for each finding.
    Changes nothing.

    The exit code is that of a monitoring plugin: 0 OK, 1 warning, 2 critical, 3 unknown (a check
    could not run, or the command's input is invalid).
    """
    if INTERNAL_ERROR in ignore:
        raise Refused(f"--ignore: {INTERNAL_ERROR} cannot be ignored, because it may hide any risk")
    for kind in ignore:
        if warning := why_not_ignored(kind):
            click.echo(f"warning: --ignore: {warning}", err=True)
        elif kind not in KINDS:
            raise Refused(
                f"--ignore: unknown kind {kind!r}{did_you_mean(kind, KINDS)}; a finding's kind is "
                "shown in brackets"
            )
    findings, cluster = asyncio.run(examine(target.agents, target.key(), target.tls))
    if cluster is not None:  # The agents have new results of their probes.
        answering = {name: target.agents[name] for name, _ in cluster.answers()}
        asyncio.run(fetch_statuses(answering, target.tls, renew=True))
    report = build_report(target.scope, findings, cluster, ignore)
    tolerance = (cluster.status.tolerance or None) if cluster else None
    listed = {name: one.work for name, one in cluster.facts.items()} if work and cluster else {}
    if form == "json":
        by_member = {name: [*map(asdict, own)] for name, own in listed.items()}
        print_json(
            {**asdict(report), "tolerance": tolerance, **({"work": by_member} if work else {})}
        )
    else:
        click.echo("\n".join((*finding_lines(report, tolerance), *work_lines(listed))))
    raise SystemExit(EXIT_CODES[report.status])


def finding_lines(report: Report, tolerance: str | None) -> Iterator[str]:
    """Yield a summary, and then each finding once for all members that have it."""
    members: dict[tuple[str, str, str, str], list[str]] = {}
    for one in report.findings:
        names = members.setdefault((one.severity, one.kind, one.text, one.remedy), [])
        names += [one.member] if one.member else []
    counts = Counter(severity for severity, *_ in members)
    summary = ", ".join(
        f"{n} {severity}{'s' if n > 1 and severity not in (CRITICAL, UNKNOWN) else ''}"
        for severity, n in counts.items()
    )
    yield f"{report.status.upper()}: {report.scope}: {summary or 'no findings'}"
    if report.health:
        yield f"verdict: {headline(report.health)}"
        others = (one["text"] for one in report.health["planned"])
        yield from (f"planned: {text}" for text in others if text != report.health["headline"])
    if tolerance:
        yield tolerance
    if report.standby_cluster:
        yield report.standby_cluster.text
    if report.stalls:
        yield report.stalls.text
    yield report.backups.text
    if names := [gate.name or gate.address for gate in report.gates]:
        yield f"gates: {format_list(names)}"
    for (severity, kind, text, remedy), names in members.items():
        where = f"{', '.join(names)}: " if names else ""
        yield f"\n{severity}: {where}{text} [{kind}]\n  remedy: {remedy}"


def work_lines(listed: Mapping[str, Sequence[WorkStatus]]) -> Iterator[str]:
    for name, own in sorted(listed.items()):
        yield f"\nbackground work of {name}:"
        if not own:
            yield "  unknown: its agent does not answer"
        for one in own:
            last = f"failed: {one.error}" if one.error else "no turn has ended yet"
            if one.ended_ago is not None:
                result = f"failed: {one.error}" if one.error else "succeeded"
                last = f"{one.ended_ago:.0f} s ago, a turn of {one.took:.2f} s {result}"
            yield f"  {one.state:8} {one.name}: {last}"

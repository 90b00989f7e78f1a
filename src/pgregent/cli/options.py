"""Options, prompts and output formats that several commands share."""

import json
import re
from collections.abc import Callable, Mapping, Sequence
from typing import Any

import click
lazy from rich.cells import cell_len

from pgregent.cli.terminal import as_printed, echo_data
from pgregent.cli.values import FAILOVER_TIMEOUT, WAL_SEGMENT_SIZE, duration
from pgregent.member.health.obstacles import Policy
from pgregent.operations.client.output import as_yaml

FORMATS = ("pretty", "json", "yaml", "yml", "tsv")

dir_option = click.option(
    "-d",
    "--dir",
    "directory",
    metavar="DIR",
    help="Directory of a cluster that `up` created [default: $PGREGENT_DIR, else ./pgregent-data].",
)

force_option = click.option(
    "--force", is_flag=True, help="Do not ask for confirmation, as in a script."
)
accept_change_option = click.option(
    "--accept-change",
    "accepted_changes",
    metavar="NAME",
    multiple=True,
    help="The same as --accept, with the name of a change or of any parameter. Repeatable.",
)
keep_option = click.option(
    "--keep",
    metavar="FILE",
    multiple=True,
    help="Leave this file as it is, if your changes conflict with the new ones. Repeatable.",
)


def confirm(question: str, force: bool) -> None:
    """Ask for confirmation, unless `force`. Exit with code 1 if the answer is no."""
    if not force and not click.confirm(question):
        raise SystemExit(1)


def format_option(*formats: str, default: str = "pretty") -> Any:
    """Return the option -f with these formats."""
    return click.option(
        "-f",
        "--format",
        "form",
        type=click.Choice(formats),
        default=default,
        show_default=True,
        help="The form of the output: `pretty` is for people, and the others are for programs.",
    )


class _AcceptableKind(click.Choice[str]):
    def __init__(self, policy: Policy) -> None:
        super().__init__(policy.acceptable)
        self._policy = policy

    def convert(self, value: Any, param: click.Parameter | None, ctx: click.Context | None) -> str:
        if not self._policy.is_acceptable(value):
            why = "cannot be overridden" if value in self._policy.firm else "is unknown"
            self.fail(f"the kind {value} {why}; use one of {', '.join(self.choices)}", param, ctx)
        return value


def accept_option(policy: Policy, verb: str) -> Any:
    """Return the option --accept of an operation, passed as `accepted`. `verb` begins its help."""
    return click.option(
        "--accept",
        "accepted",
        metavar="KIND",
        type=_AcceptableKind(policy),
        multiple=True,
        help=f"{verb} in spite of the obstacles of this kind, which the check names. Repeatable.",
    )


def watch_options(command: Callable[..., Any]) -> Callable[..., Any]:
    """Add the options -w and -W, passed as `every`: seconds, or None."""
    interval = duration(may_be_zero=False)
    seconds = click.option(
        "-w",
        "--watch",
        "every",
        type=interval,
        help="Refresh at this interval, such as 5s, until Ctrl-C.",
    )
    # Both options convert the value that they share.
    two = click.option(
        "-W", "every", flag_value=2.0, type=interval, help="Refresh every 2 seconds."
    )
    return seconds(two(command))


def print_json(value: object) -> None:
    click.echo(_as_json(value))


def _as_json(value: object) -> str:
    return json.dumps(value, indent=2, ensure_ascii=False)


def print_rows(form: str, columns: Sequence[str], rows: Sequence[Mapping[str, Any]]) -> None:
    """Print rows as json, yaml (both without empty values, as patronictl does) or tsv."""
    # An address must be there before YAML quotes the text. Tags are mappings, and stay as they are.
    rows = [{c: as_printed(v) if isinstance(v, str) else v for c, v in r.items()} for r in rows]
    filled = [{c: row[c] for c in columns if row.get(c) not in ("", None)} for row in rows]
    match form:
        case "json":
            echo_data(_as_json(filled))
        case "yaml" | "yml":
            echo_data(as_yaml(filled), nl=False)
        case _:
            click.echo("\t".join(columns))
            for row in rows:
                echo_data("\t".join(_cell(row.get(column)) for column in columns))


def print_table(title: str, columns: Sequence[str], rows: Sequence[Mapping[str, Any]]) -> None:
    """Print whole cells, and let the terminal wrap long lines. Rich's tables would truncate them,
    and are slow to import."""
    cells = [[as_printed(_cell(row.get(column))) for column in columns] for row in rows]
    widths = [max(map(cell_len, texts)) for texts in zip(columns, *cells, strict=True)]
    border = "+".join(("", *("-" * (width + 2) for width in widths), ""))
    lines = (map(_aligned, texts, columns, widths, strict=True) for texts in (columns, *cells))
    header, *body = (f"| {' | '.join(line)} |" for line in lines)
    click.echo("\n".join((title, border, header, border, *body, border)))


def _aligned(text: str, column: str, width: int) -> str:
    padding = " " * (width - cell_len(text))
    is_numeric = column == "TL" or column.endswith(("LSN", "Lag", "Term"))
    return padding + text if is_numeric else text + padding


def _cell(value: object) -> str:
    return "" if value is None else re.sub(r"[\t-\r]", " ", str(value))


wal_segment_size_option = click.option(
    "--wal-segment-size",
    type=WAL_SEGMENT_SIZE,
    help="Size of a new cluster's WAL segments, a power of two from 1MB to 64MB. Smaller "
    "ones shorten a failover, but make more files to archive [default: 16MB].",
)


def failover_timeout_option(default: str) -> Any:
    """Return the option for the dynamic setting failover_timeout. `default` is for its help."""
    return click.option(
        "--failover-timeout",
        type=FAILOVER_TIMEOUT,
        help="How long the primary's host may be silent before a standby replaces it. A crash of "
        f"PostgreSQL does not wait for this time [default: {default}].",
    )

"""Options, prompts and output formats that several commands share."""

import json
from collections.abc import Callable, Mapping, Sequence
from typing import Any

import click

from pgregent.cli.terminal import as_printed, echo_data
from pgregent.client.output import as_yaml
from pgregent.core.errors import Refused

_TABLE_WIDTH_MAX = 500
FORMATS = ("pretty", "json", "yaml", "yml", "tsv")

dir_option = click.option(
    "-d",
    "--dir",
    "directory",
    metavar="DIR",
    help="Directory of a cluster that `up` created [default: $PGREGENT_DIR, else ./pgregent-data].",
)

force_option = click.option("--force", is_flag=True, help="Do not ask for confirmation.")
accept_change_option = click.option(
    "--accept-change",
    "accepted",
    metavar="NAME",
    multiple=True,
    help="Convert or follow an existing server although this changes for its clients. The command "
    "names each such change, and stops. Repeatable.",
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
        help="Output format.",
    )


def watch_options(command: Callable[..., Any]) -> Callable[..., Any]:
    """Add the options -w and -W, passed as `every`: seconds, or None."""
    seconds = click.option(
        "-w",
        "--watch",
        "every",
        type=click.FloatRange(min=0, min_open=True),
        metavar="SECONDS",
        help="Refresh every SECONDS until Ctrl-C.",
    )
    two = click.option("-W", "every", flag_value=2.0, help="Refresh every 2 seconds.")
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
    from rich import box
    from rich.console import Console
    from rich.table import Table

    table = Table(title=title, title_justify="left", box=box.ASCII2)
    for column in columns:
        numeric = column == "TL" or column.endswith(("LSN", "Lag", "Term"))
        table.add_column(column, justify="right" if numeric else "left", no_wrap=True)
    for row in rows:
        table.add_row(*(as_printed(_cell(row.get(column))) for column in columns))
    # Let the terminal wrap long lines: rich would truncate the columns until they are unreadable.
    Console(markup=False, emoji=False, highlight=False, width=_TABLE_WIDTH_MAX).print(table)


def _cell(value: object) -> str:
    return "" if value is None else str(value).replace("\t", " ").replace("\n", " ")


def _as_number(_context: click.Context, _option: click.Parameter, text: str | None) -> int | None:
    return None if text is None else int(text)


wal_segment_size_option = click.option(
    "--wal-segment-size",
    metavar="MB",
    type=click.Choice([str(1 << bits) for bits in range(7)]),
    callback=_as_number,
    help="Size of a new cluster's WAL segments, a power of two from 1 to 64. Smaller ones shorten "
    "a failover, but make more files to archive [default: 16].",
)


def _as_failover_timeout(
    _context: click.Context, _option: click.Parameter, text: str | None
) -> float | None:
    if text is None:
        return None
    from pydantic import ValidationError

    from pgregent.config.dynamic import Dcs

    try:
        return Dcs.model_validate({"failover_timeout": text.strip()}).failover_timeout
    except ValidationError as error:
        expected = error.errors()[0].get("ctx", {}).get("error")
        raise Refused(f"--failover-timeout: found {text!r}, expected {expected}") from None


def failover_timeout_option(default: str) -> Any:
    """Return the option for the dynamic setting failover_timeout. `default` is for its help."""
    return click.option(
        "--failover-timeout",
        metavar="SECONDS",
        callback=_as_failover_timeout,
        help="How long the primary's host may be silent before a standby replaces it. A crash of "
        f"PostgreSQL does not wait for this time [default: {default}].",
    )

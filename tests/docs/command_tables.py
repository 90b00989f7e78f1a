"""Generates the tables of docs/commands.md: `python -m tests.docs.command_tables`."""

import inspect
import sys
from collections.abc import Iterator, Mapping
from pathlib import Path

import click

from pgregent.cli.main import main
from tests.docs.config_tables import fill_page

_SHARED = {"-c", "-d"}
"""Options that the page describes once for all commands."""


def commands(
    group: click.Group = main, parent: click.Context | None = None
) -> Iterator[tuple[str, click.Context]]:
    """Yield the name and context of each visible command, in the order of `pgregent --help`."""
    context = parent or click.Context(group, info_name="pgregent")
    for name in group.list_commands(context):
        command = group.get_command(context, name)
        assert command is not None
        inner = click.Context(command, parent=context, info_name=name)
        if isinstance(command, click.Group):
            yield from commands(command, inner)
        elif not command.hidden:
            yield inner.command_path.removeprefix("pgregent "), inner


def tables() -> Mapping[str, str]:
    """Return each generated part of the page, by the name of the markers that enclose it."""
    overview = ["| command | what it does |", "|---|---|"]
    for name, context in commands():
        anchor = name.replace(" ", "-")
        short = context.command.get_short_help_str(limit=200)
        overview.append(f"| [`{name}`](#{anchor}) | {short} |")
    details = (_details(name, context) for name, context in commands())
    return {"commands": "\n".join(overview), "options": "\n\n".join(details)}


def _details(name: str, context: click.Context) -> str:
    command = context.command
    usage = " ".join((context.command_path, *command.collect_usage_pieces(context)))
    parts = [f"### {name}", f"`{usage}`", inspect.cleandoc(command.help or "")]
    options = [p for p in command.params if isinstance(p, click.Option)]
    records = [o.get_help_record(context) for o in options if not _SHARED.intersection(o.opts)]
    if lines := [f"| `{_cell(r[0])}` | {_cell(r[1])} |" for r in records if r is not None]:
        parts.append("\n".join(("| option | meaning |", "|---|---|", *lines)))
    return "\n\n".join(parts)


def _cell(text: str) -> str:
    return " ".join(text.split()).replace("|", r"\|")


if __name__ == "__main__":
    path = Path(sys.argv[1])
    path.write_text(fill_page(path.read_text(encoding="utf-8"), tables()), encoding="utf-8")

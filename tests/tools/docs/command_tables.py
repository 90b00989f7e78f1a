"""Generates the list in docs/commands.md: `python -m tests.tools.docs.command_tables`."""

import sys
from collections.abc import Iterator, Mapping
from pathlib import Path

import click

from pgregent.cli.main import main
from tests.tools.docs.config_tables import fill_page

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
    return {"commands": "\n\n".join(_entry(name, context) for name, context in commands())}


def _entry(name: str, context: click.Context) -> str:
    """Return a command's heading, purpose, arguments and options. The rest is left to `--help`."""
    command = context.command
    options = [
        _option(p)
        for p in command.params
        if isinstance(p, click.Option) and not p.hidden and not _SHARED.intersection(p.opts)
    ]
    arguments = [piece for piece in command.collect_usage_pieces(context) if piece != "[OPTIONS]"]
    usage = " ".join((context.command_path, *options, *arguments))
    return f"### {name}\n\n{command.get_short_help_str(limit=200)}\n\n    {usage}"


def _option(option: click.Option) -> str:
    name = max(option.opts, key=len)
    if not option.is_flag:
        name += f" {option.metavar or (option.name or '').upper()}"
    return name if option.required else f"[{name}]"


if __name__ == "__main__":
    path = Path(sys.argv[1])
    path.write_text(fill_page(path.read_text(encoding="utf-8"), tables()), encoding="utf-8")

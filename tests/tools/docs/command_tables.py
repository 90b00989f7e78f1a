"""Generates the reference in docs/commands.md from the commands' definitions:
`python -m tests.tools.docs.command_tables docs/commands.md`."""

import inspect
import re
import sys
import textwrap
from collections.abc import Iterable, Iterator, Mapping
from pathlib import Path

import click

from pgregent.cli.help_text import Command
from pgregent.cli.main import SECTIONS, main
from pgregent.cli.patroni_names import patroni, patronictl
from pgregent.common.manual.references import REFERENCE
from tests.tools.docs.config_tables import fill_page

PROGRAMS = {"pgregent": main, "patronictl": patronictl.command, "patroni": patroni.command}
_SHARED = ("config_file", "directory", "force", "cluster")
"""These parameters of `switchover` are explained once, for all commands that have the same."""
_WIDTH = 140
_DEFAULT = re.compile(r" \[default: (.*)\]")
_CODE = re.compile(r"`[^`]*`")
_LITERAL = re.compile(r"(?<![\w-])--?[A-Za-z][\w-]*|\$\w+|\*\.\w+|'pgregent [^']*'")


def commands(program: str = "pgregent") -> Iterator[click.Context]:
    """Yield the context of a program and of each command, in the order of `--help`."""
    yield from _with_subcommands(click.Context(PROGRAMS[program], info_name=program))


def all_commands() -> list[click.Context]:
    """Return the contexts of all programs and their commands."""
    return [context for program in PROGRAMS for context in commands(program)]


def _with_subcommands(context: click.Context) -> Iterator[click.Context]:
    yield context
    if isinstance(group := context.command, click.Group):
        for name in group.list_commands(context):
            command = group.get_command(context, name)
            assert command is not None
            yield from _with_subcommands(click.Context(command, parent=context, info_name=name))


def name_of(context: click.Context) -> str:
    """Return a command as it is typed, such as `pgregent backup run`."""
    before = f"{name_of(context.parent)} " if context.parent else ""
    return f"{before}{context.info_name}"


def mistakes() -> Iterator[str]:
    """Yield a line for each command without an example, and each parameter without help."""
    for context in all_commands():
        if not getattr(context.command, "examples", None):
            yield f"`{name_of(context)}` has no example: give it `cls=Command` and `examples`"
        for param in _visible(context):
            if not param.help:
                yield f"`{name_of(context)}`: {param.opts[0]} has no help"


def tables() -> Mapping[str, str]:
    """Return each generated part of the page, by the name of the markers that enclose it."""
    own = list(commands())[1:]
    sections = {
        heading: [context for context in own if name_of(context).split()[1] in names]
        for heading, names in SECTIONS.items()
    }
    switchover = next(context for context in own if context.info_name == "switchover")
    rows = {param.name: _row(param, switchover) for param in switchover.command.params}
    shared = [rows[name] for name in _SHARED]
    index = [
        f"| [{heading}](#{_anchor(heading)}) | {', '.join(f'[`{n}`](#{n})' for n in names)} |"
        for heading, names in SECTIONS.items()
    ]
    parts = [
        part
        for heading, contexts in sections.items()
        for part in (f"## {heading}", *(_entry(context, shared) for context in contexts))
    ]
    return {
        "index": "\n".join(("| purpose | commands |", "|---|---|", *index)),
        "shared options": _table(shared),
        "commands": "\n\n".join(parts),
        "patroni": "\n\n".join(_entry(context, shared) for context in _of_patroni(own)),
    }


def _of_patroni(own: Iterable[click.Context]) -> list[click.Context]:
    """Return Patroni's programs, and those of their commands that are not pgregent's own."""
    known = {context.command.help for context in own}
    contexts = (*commands("patroni"), *commands("patronictl"))
    return [context for context in contexts if context.command.help not in known]


def _anchor(heading: str) -> str:
    return heading.lower().replace(" ", "-")


def _visible(context: click.Context) -> list[click.Parameter]:
    """Return the arguments, and then the options."""
    params = (param for param in context.command.params if not getattr(param, "hidden", False))
    return sorted(params, key=lambda param: isinstance(param, click.Option))


def _entry(context: click.Context, shared: list[str]) -> str:
    """Return a command's heading, description, synopsis, parameters and examples."""
    command = context.command
    assert isinstance(command, Command)
    summary, *details = inspect.cleandoc(command.help or "").replace("\b\n", "").split("\n\n")
    parts = [f"### {name_of(context).removeprefix('pgregent ')}", _paragraph(summary)]
    if isinstance(command, click.Group) and context.parent:
        return "\n\n".join((*parts, *map(_paragraph, details)))
    parts += [_synopsis(context), *map(_paragraph, details)]
    if rows := [row for p in _visible(context) if (row := _row(p, context)) not in shared]:
        parts.append(_table(rows))
    examples = textwrap.indent("\n".join(command.example_lines()), "    ")
    return "\n\n".join((*parts, "Examples:" if len(command.examples) > 1 else "Example:", examples))


def _synopsis(context: click.Context) -> str:
    options = (param for param in _visible(context) if isinstance(param, click.Option))
    pieces = [_in_synopsis(option, context) for option in options]
    pieces += [one for one in context.command.collect_usage_pieces(context) if one != "[OPTIONS]"]
    lines = [f"    {name_of(context)}"]
    for piece in pieces:
        if len(lines[-1]) + len(piece) >= 100:
            lines.append(" " * 7)
        lines[-1] += f" {piece}"
    return "\n".join(lines)


def _in_synopsis(option: click.Option, context: click.Context) -> str:
    text = option.opts[0] + _value(option, context)
    return (text if option.required else f"[{text}]") + "..." * option.multiple


def _value(option: click.Option, context: click.Context) -> str:
    if option.is_flag:
        return ""
    if isinstance(option.type, click.Choice):
        return f" {option.metavar or option.opts[-1].lstrip('-').upper()}"
    return f" {option.make_metavar(context)}"


def _table(rows: Iterable[str]) -> str:
    return "\n".join(("| argument or option | meaning | default |", "|---|---|---|", *rows))


def _row(param: click.Parameter, context: click.Context) -> str:
    text = param.help or ""
    meaning = _markdown(_DEFAULT.sub("", text))
    default = _markdown(found[1]) if (found := _DEFAULT.search(text)) else ""
    if isinstance(param, click.Option):
        name = ", ".join(param.opts) + _value(param, context)
        if isinstance(param.type, click.Choice):
            meaning += f" One of {', '.join(f'`{one}`' for one in param.type.choices)}."
        if param.envvar and str(param.envvar) not in text:
            meaning += f" Its environment variable is `{param.envvar}`."
        if param.required:
            default = "required"
        elif param.show_default and param.default is not None:
            values = param.default if param.multiple else [param.default]
            default = ", ".join(f"`{value}`" for value in values)
    else:
        name = param.make_metavar(context)
    cells = (cell.replace("|", "\\|") for cell in (f"`{name}`", meaning, default))
    return f"| {' | '.join(cells)} |"


def _paragraph(text: str) -> str:
    return textwrap.fill(_markdown(text), _WIDTH, break_long_words=False, break_on_hyphens=False)


def _markdown(text: str) -> str:
    """Mark options, variables and patterns as code, and turn references into links."""
    text = " ".join(text.split())
    text = re.sub(
        f"{_CODE.pattern}|({_LITERAL.pattern})", lambda m: f"`{m[1]}`" if m[1] else m[0], text
    )
    return REFERENCE.sub(lambda m: f"[{m['page']}.md]({m[0].removeprefix('docs/')})", text)


if __name__ == "__main__":
    path = Path(sys.argv[1])
    path.write_text(fill_page(path.read_text(encoding="utf-8"), tables()), encoding="utf-8")

"""Tests that `--help` lists each command with its whole summary, without importing the commands,
and that the examples in each command's help are valid."""

import shlex
import subprocess
import sys
from pathlib import Path

import click
import pytest

from pgregent.cli.help_text import Command
from pgregent.cli.main import Commands, main
from pgregent.cli.patroni_names import patronictl
from pgregent.cli.report import parse_since
from pgregent.cli.schedule import parse_scheduled
from pgregent.common.manual.references import folder
from pgregent.common.utilities.typed_times import parse_time
from tests.tools.docs.command_tables import PROGRAMS, all_commands, name_of

CONTEXTS = {name_of(context): context for context in all_commands()}


def help_at_80_columns(context: click.Context) -> str:
    formatter = click.HelpFormatter(width=78)  # click leaves two columns free.
    context.command.format_help(context, formatter)
    return formatter.getvalue()


@pytest.mark.parametrize("group", [main, patronictl.command], ids=["pgregent", "patronictl"])
def test_the_summaries_are_those_of_the_commands(group: Commands) -> None:
    for name, (_, summary) in group.modules.items():
        command = group.get_command(click.Context(group), name)
        assert command is not None and command.get_short_help_str() == summary


def test_the_commands_stand_under_seven_headings() -> None:
    lines = help_at_80_columns(CONTEXTS["pgregent"]).splitlines()
    headings = [line.removesuffix(":") for line in lines if line[:1].strip()]
    assert headings[2:9] == ["Try", "Set up", "Look", "Operate", "Back up", "Repair", "Services"]


def test_no_summary_is_cut_off() -> None:
    for name, context in CONTEXTS.items():
        if context.parent is not None:
            listing = "".join(help_at_80_columns(context.parent).split())
            first_sentence = " ".join(str(context.command.help).split()).split(". ")[0]
            assert "".join(f"{context.info_name}{first_sentence}".split()) in listing, name


def test_each_help_fits_80_columns() -> None:
    lines = (line for one in CONTEXTS.values() for line in help_at_80_columns(one).splitlines())
    assert [line for line in lines if len(line) > 80 and str(folder()) not in line] == []


def parse(line: str) -> click.Context:
    """Parse a command line as its program does, without running the command."""
    program, *words = shlex.split(line.replace("\\\n", " "))
    command, name, parent = PROGRAMS[program], program, None
    while True:
        context = command.make_context(name, list(words), parent)
        if not isinstance(command, click.Group):
            return context
        _, rest, _ = command.make_parser(context).parse_args(words)
        name, command, words = command.resolve_command(context, rest)
        parent = context


@pytest.mark.parametrize("name", CONTEXTS)
def test_each_example_is_shown_and_valid(
    name: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    for file in ("dynamic.yml", "values.json"):
        (tmp_path / file).touch()
    command = CONTEXTS[name].command
    assert isinstance(command, Command) and command.examples
    shown = help_at_80_columns(CONTEXTS[name]).split()
    for line in command.examples.values():
        assert " ".join(line.split()) in " ".join(shown)
        context = parse(line.removesuffix(" --help"))
        assert name_of(context).startswith(name)
        parse_scheduled(context.params.get("scheduled"), terminate=False)
        if since := context.params.get("since"):
            parse_since(since, now=1e10)
        if time := context.params.get("time"):
            parse_time(time, "--time")


@pytest.mark.parametrize("module", ["main", "patroni_names.patronictl"])
def test_help_imports_no_command(module: str) -> None:
    program = (
        "import atexit, sys; atexit.register(lambda: print(*sys.modules, file=sys.stderr));"
        f"from pgregent.cli.{module} import main; main()"
    )
    done = subprocess.run(
        [sys.executable, "-c", program, "--help"], capture_output=True, text=True, check=True
    )
    imported = set(done.stderr.split())
    assert "switchover" in done.stdout and "click" in imported
    assert not imported & {"asyncio", "psycopg", "pydantic", "rich", "yaml"}
    own = {name.rpartition(".")[2] for name in imported if name.startswith("pgregent.cli.")}
    assert own <= {
        "help_text",
        "main",
        "values",
        "options",
        "patroni_names",
        "patronictl",
        "terminal",
    }

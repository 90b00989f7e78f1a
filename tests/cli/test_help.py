"""Tests that `--help` lists each command with its own summary, without importing the commands."""

import subprocess
import sys

import click
import pytest

from pgregent.cli.main import main
from pgregent.cli.patroni_names import patronictl


@pytest.mark.parametrize("width", [78, 300])
@pytest.mark.parametrize("group", [main, patronictl.command], ids=["pgregent", "patronictl"])
def test_the_summaries_are_those_of_the_commands(group: click.Group, width: int) -> None:
    listed, loaded = click.HelpFormatter(width=width), click.HelpFormatter(width=width)
    group.format_commands(click.Context(group), listed)
    click.Group.format_commands(group, click.Context(group), loaded)
    assert listed.getvalue() == loaded.getvalue()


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
    assert own <= {"main", "options", "patroni_names", "patronictl", "terminal"}

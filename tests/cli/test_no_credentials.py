"""Tests that each command with -d works on a cluster of `up` without further credentials."""

import shlex
from collections.abc import Iterator
from pathlib import Path

import click
import pytest

from pgregent.cli.main import main
from tests.rigs.cluster.cluster import Cluster
from tests.rigs.cluster.command import run_cli

RUNS = {
    "list": ("", 0),
    "topology": ("", 0),
    "why": ("", 0),
    "doctor": ("", None),
    "report": ("--output {base}/report.tar.gz", 0),
    "ps": ("", 0),
    "dsn": ("", 0),
    "history": ("", 0),
    "show-config": ("", 0),
    "edit-config": ("--pg work_mem=5MB --force", 0),
    "equalize": ("--force", 0),
    "reload": ("--force", 0),
    "pause": ("", 0),
    "resume": ("", 0),
    "flush": ("restart --force", 0),
    "disks": ("", 0),
    "restart": ("{standby} --force", 0),
    "reinit": ("{standby} --wait --force", 0),
    "switchover": ("--skip-warmup --force", 0),
    "failover": ("--candidate {standby} --force", 0),
    "agent-restart": ("{standby}", 0),
    "drill": ("--fault agent --rounds 1", 0),
    "upgrade": ("--check --to {bin_dir}", None),
    # These have nothing to do on this cluster, and must say so.
    "remove": ("{standby} --force", 2),
    "promote-cluster": ("--force", 2),
    "demote-cluster": ("--force", 2),
    "clear-reports": ("--force", 2),
    "switch-cluster": ("--check", None),
    "backup list": ("", None),
    "backup run": ("", None),
    "backup test": ("", None),
    "claim-archive": ("--force", None),
    "restore": ("--force", None),
    "dcs restore": ("", None),
}
"""Each command's arguments, and its exit code; None for any."""
RUN_UNTIL_INTERRUPTED = {"top", "up"}
SIGNS_OF_MISSING_LOGIN = ("status 401", "[unauthorized]", "[no_key]", "authentication", "Traceback")


def commands_with_directory(group: click.Group, prefix: str = "") -> Iterator[str]:
    context = click.Context(group)
    for name in group.list_commands(context):
        command = group.get_command(context, name)
        assert command is not None
        if isinstance(command, click.Group):
            yield from commands_with_directory(command, f"{name} ")
        elif any("--dir" in parameter.opts for parameter in command.params):
            yield prefix + name


def test_the_table_has_every_command() -> None:
    assert set(commands_with_directory(main)) == RUNS.keys() | RUN_UNTIL_INTERRUPTED


@pytest.fixture(scope="module")
def cluster(bin_dir: Path) -> Iterator[Cluster]:
    with Cluster(bin_dir, nodes=2) as found:
        yield found


@pytest.mark.parametrize("name", RUNS)
def test_the_command_needs_no_credentials(cluster: Cluster, name: str) -> None:
    cluster.wait_healthy()
    template, expected = RUNS[name]
    values = {"base": cluster.base, "standby": cluster.standbys()[0], "bin_dir": cluster.bin_dir}
    arguments = shlex.split(template.format(**values))
    done = run_cli(*name.split(), "-d", str(cluster.dir), *arguments, cwd=cluster.base)
    assert not [sign for sign in SIGNS_OF_MISSING_LOGIN if sign in done.message], done.message
    assert "Usage:" not in done.message
    assert expected in (None, done.code), done.message

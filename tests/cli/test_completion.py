"""Tests completion in a real bash, with the script that the package installs."""

import os
import shlex
import subprocess
import sys
from pathlib import Path

import pytest

from pgregent.cli.main import COMMANDS

SCRIPT = """
eval "$(_PGREGENT_COMPLETE=bash_source pgregent)"
compopt() { echo "option:$2"; }
COMP_WORDS=(pgregent "$@")
COMP_CWORD=$#
_pgregent_completion pgregent
echo "${COMPREPLY[@]}"
"""
"""`compopt -o default` has bash complete a path, and works only in an interactive shell."""


def complete(line: str, **variables: str) -> subprocess.CompletedProcess[str]:
    path = f"{Path(sys.executable).parent}{os.pathsep}{os.environ['PATH']}"
    command = ["bash", "-c", SCRIPT, "bash", *shlex.split(line)]
    environment = {**os.environ, "PATH": path, **variables}
    return subprocess.run(command, env=environment, capture_output=True, text=True, check=True)


@pytest.mark.parametrize(
    ("line", "expected"),
    [
        ("sw", "switchover switch-cluster"),
        ("backup ''", "list run test"),
        ("-c db1.yml backup run --type f", "full"),
        ("list --watch soon --ext", "--extended"),
        ("list -c /etc/", "option:default"),
        ("-c ''", "option:default"),
        ("config check db", "option:default"),
        ("lst --ver", "--version"),
    ],
)
def test_bash_completes(line: str, expected: str) -> None:
    done = complete(line)
    assert (done.stdout.split(), done.stderr) == (expected.split(), "")


def test_the_names_of_all_commands_are_completed_without_importing_them() -> None:
    done = complete("''", PYTHONPROFILEIMPORTTIME="1")
    assert done.stdout.split() == list(COMMANDS)
    assert "click" in done.stderr and "asyncio" not in done.stderr

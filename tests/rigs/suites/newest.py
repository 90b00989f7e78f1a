"""This pytest plugin provides `--newest`, which puts the programs of rigs/newest.py first on PATH.

programs.py then fails a test that starts the installed version of one of them.
"""

import os
import subprocess

import pytest

from tests.rigs import newest
from tests.rigs.suites.needs import why_unmet

_OWN_ROOTS = ("containers", "kubernetes-node", "systemd")
"""The needs of the tests that are left out: containers, pods and hosts have root file systems of
their own, with the programs of a Debian release."""
_VERSIONS = pytest.StashKey[dict[str, str]]()


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption(
        "--newest",
        action="store_true",
        help="use the etcd, HAProxy, PgBouncer and pgBackRest of Debian's unstable suite",
    )


def pytest_configure(config: pytest.Config) -> None:
    """Change PATH before the collection, because some files look for a program when imported."""
    if not config.getoption("newest"):
        return
    config.option.without = [*config.option.without, *_OWN_ROOTS]
    # run.py collects before it has installed anything. A worker of xdist inherits PATH.
    if config.getoption("collectonly") or hasattr(config, "workerinput"):
        return
    if why := why_unmet("newest"):
        raise pytest.UsageError(f"--newest: {why}")
    try:
        config.stash[_VERSIONS] = newest.versions()
    except (OSError, subprocess.SubprocessError) as error:
        raise pytest.UsageError(f"--newest: could not get the programs: {error}") from None
    os.environ["PATH"] = f"{newest.bin_dir()}:{os.environ['PATH']}"


def pytest_terminal_summary(
    terminalreporter: pytest.TerminalReporter, config: pytest.Config
) -> None:
    if versions := config.stash.get(_VERSIONS, None):
        terminalreporter.section("programs of Debian's unstable suite")
        terminalreporter.line(", ".join(f"{name} {number}" for name, number in versions.items()))

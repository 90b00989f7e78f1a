"""This pytest plugin fails a test that starts a program without the mark for it, even on a machine
that has the program. With `--newest`, it also fails a test that starts the installed version."""

import os
import re
import shutil
import sys
from collections.abc import Generator, Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any

import pytest

from tests.rigs import newest
from tests.rigs.suites.needs import BASIC_PROGRAMS, providers_of
from tests.rigs.suites.selection import needs_of

_SYSTEM_FOLDERS = ("/bin", "/sbin", "/usr/bin", "/usr/sbin", "/usr/local/bin", "/usr/local/sbin")
_declared: set[str] | None = None
"""The needs of the test that runs. None during a teardown, which may be that of a whole module."""
_complaints: list[str] = []


def complaint(program: str, declared: set[str]) -> str:
    """Return why a test with these needs may not start the program, or ""."""
    if providers := providers_of(program):
        if declared.isdisjoint(providers):
            return f'the test starts {program}: mark it @pytest.mark.needs("{providers[-1]}")'
        return ""
    path = Path(shutil.which(program) or "")
    is_basic = path.name in BASIC_PROGRAMS or re.fullmatch(r"python[0-9.]*", path.name)
    if str(path.parent) in _SYSTEM_FOLDERS and not is_basic:
        return f"the test starts {program}: add that program to tests/rigs/suites/needs.py"
    return ""


def _audit(event: str, arguments: tuple[Any, ...]) -> None:
    if event == "subprocess.Popen" and _declared is not None:
        _complaints.append(complaint(os.fsdecode(arguments[0]), _declared))


def _installed_versions(command: Sequence[Any], env: Mapping[str, str] | None) -> Iterator[str]:
    """Yield the installed programs that `--newest` should have replaced in a command. Any word
    counts, because a program such as `setpriv` may come first."""
    search = os.pathsep.join(os.get_exec_path(env))
    for word in map(os.fsdecode, command):
        if Path(word).name in newest.PROGRAMS:
            path = Path(shutil.which(word, path=search) or "")
            if str(path.parent) in _SYSTEM_FOLDERS:
                yield str(path)


def _audit_newest(event: str, arguments: tuple[Any, ...]) -> None:
    if event == "subprocess.Popen" and _declared is not None:
        _, command, _, env = arguments
        _complaints.extend(
            f"with --newest, the test starts {path}: look for the program on pytest's PATH"
            for path in _installed_versions(command, env)
        )


def pytest_configure(config: pytest.Config) -> None:
    sys.addaudithook(_audit)
    if config.getoption("newest"):
        sys.addaudithook(_audit_newest)


def _watch(item: pytest.Item) -> Generator[None]:
    global _declared  # noqa: PLW0603 (an audit hook gets no other argument)
    _complaints.clear()
    _declared = needs_of(item)
    try:
        yield
    finally:
        _declared = None
        # Not in the hook: a thread or the code under test could swallow an exception from there.
        if found := sorted(set(_complaints) - {""}):
            pytest.fail("\n".join(found), pytrace=False)


@pytest.hookimpl(wrapper=True)
def pytest_runtest_setup(item: pytest.Item) -> Generator[None]:
    yield from _watch(item)


@pytest.hookimpl(wrapper=True)
def pytest_runtest_call(item: pytest.Item) -> Generator[None]:
    yield from _watch(item)

"""This pytest plugin measures the CPU time of each test, with all the processes that it starts.

Servers outlive their parents, so only a control group can count their time. Docker's containers
get groups of their own, and are not counted.
"""

import os
from collections.abc import Generator
from contextlib import suppress
from pathlib import Path

import pytest

_GROUP = pytest.StashKey[Path]()
_USED_BEFORE = pytest.StashKey[float]()


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--cpu-time", action="store_true", help="record CPU times; needs root")


def _own_group() -> Path:
    mounts = (line.split() for line in Path("/proc/self/mounts").read_text().splitlines())
    top = next((mount[1] for mount in mounts if mount[2] == "cgroup2"), None)
    if top is None:
        raise pytest.UsageError("--cpu-time needs a mounted cgroup2 file system")
    return Path(top + Path("/proc/self/cgroup").read_text().rpartition("0::")[2].strip())


def _seconds(group: Path) -> float:
    counters = dict(line.split() for line in (group / "cpu.stat").read_text().splitlines())
    return int(counters["usage_usec"]) / 1e6


def _leave(group: Path) -> None:
    for pid in (group / "cgroup.procs").read_text().split():
        with suppress(ProcessLookupError):
            (group.parent / "cgroup.procs").write_text(pid)
    # The systemd of a test's host leaves groups below it.
    for folder, _, _ in group.walk(top_down=False):
        folder.rmdir()


@pytest.hookimpl(tryfirst=True)  # So that its clean-up comes last, when no server is left.
def pytest_configure(config: pytest.Config) -> None:
    if config.getoption("cpu_time") and not config.getoption("collectonly"):
        group = config.stash[_GROUP] = _own_group() / f"pytest-{os.getpid()}"
        group.mkdir()
        (group / "cgroup.procs").write_text(str(os.getpid()))
        config.add_cleanup(lambda: _leave(group))


@pytest.hookimpl(tryfirst=True)
def pytest_runtest_protocol(item: pytest.Item) -> None:
    if group := item.config.stash.get(_GROUP, None):
        item.stash[_USED_BEFORE] = _seconds(group)


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(
    item: pytest.Item,
) -> Generator[None, pytest.TestReport, pytest.TestReport]:
    report = yield
    if group := item.config.stash.get(_GROUP, None):
        report.user_properties.append(("cpu_seconds", _seconds(group) - item.stash[_USED_BEFORE]))
    return report

"""This pytest plugin tells the planting command when each test begins and ends, in lines of JSON.

If the source has probes, it also tells which of them a test has reached.
"""

import json
import os
import time
from collections.abc import Generator
from pathlib import Path

import pytest

EVENTS = "planting-events"
REACHED = "planting-reached"
"""Both are files in the root of the checkout's copy."""
_EVENTS_FILE = os.path.abspath(EVENTS)
"""A test that fails may have changed the working directory."""
_failed: set[str] = set()
_setup_s: dict[str, float] = {}


def _tell(**event: object) -> None:
    with open(_EVENTS_FILE, "a") as file:
        file.write(json.dumps(event) + "\n")


def _take_reached() -> list[int]:
    if not os.path.exists(REACHED):
        return []
    with open(REACHED, "r+b") as file:
        probes = file.read()
        os.pwrite(file.fileno(), bytes(len(probes)), 0)
    return [number for number, byte in enumerate(probes) if byte]


def pytest_collection_finish(session: pytest.Session) -> None:
    import pgregent

    assert Path(pgregent.__file__).is_relative_to(session.config.rootpath), "another pgregent"
    _take_reached()


def pytest_collectreport(report: pytest.CollectReport) -> None:
    if report.failed:
        _tell(kind="failed", test=report.nodeid)


def pytest_runtest_logreport(report: pytest.TestReport) -> None:
    if report.when == "setup":
        _setup_s[report.nodeid] = report.duration
    if report.failed:
        _failed.add(report.nodeid)
        _tell(kind="failed", test=report.nodeid, when=report.when)


@pytest.hookimpl(wrapper=True)
def pytest_runtest_protocol(item: pytest.Item) -> Generator[None, object, object]:
    began = time.monotonic()
    _tell(kind="began", test=item.nodeid, at=began)
    result = yield
    reached = _take_reached()
    if item.nodeid not in _failed:
        setup = _setup_s[item.nodeid]
        seconds = time.monotonic() - began - setup
        _tell(kind="passed", test=item.nodeid, setup=setup, seconds=seconds, reached=reached)
    return result

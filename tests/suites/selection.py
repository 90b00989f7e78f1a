"""A pytest plugin: which tests a run has, and which it leaves out.

A basic test needs only what `make up` needs. Any other is extended: it is marked `needs`, `slow`
or `exhaustive`, and these marks name its suites. No test is skipped: one whose needs are not met
fails.
"""

from collections import Counter
from collections.abc import Generator
from typing import Any

import pytest

from tests.suites.needs import NEEDS, why_unmet

_BY_DURATION = {
    "slow": "needs nothing, but does not fit into the ten minutes of `make test`",
    "exhaustive": "searches a model within its widest bounds, or is a long variant of another test",
}
SUITES = (*NEEDS, *_BY_DURATION)
_LEFT_OUT = pytest.StashKey[list[list[str]]]()
"""The suites of each extended test that the options left out."""


def needs_of(item: pytest.Item) -> set[str]:
    return {name for mark in item.iter_markers("needs") for name in mark.args}


def suites_of(item: pytest.Item) -> set[str]:
    """Empty for a basic test."""
    return needs_of(item) | {name for name in _BY_DURATION if item.get_closest_marker(name)}


def is_wide(config: pytest.Config) -> bool:
    return "exhaustive" not in config.getoption("without")


@pytest.fixture
def wide(pytestconfig: pytest.Config) -> bool:
    """False with `--without exhaustive`. For a test whose set-up is too long to have a variant."""
    return is_wide(pytestconfig)


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--half", choices=("basic", "extended"), help="run only these tests")
    parser.addoption(
        "--without", action="append", default=[], choices=SUITES, help="leave out this suite"
    )


def pytest_configure(config: pytest.Config) -> None:
    config.addinivalue_line("markers", f"needs(*names): what the test needs of {', '.join(NEEDS)}")
    for name, meaning in _BY_DURATION.items():
        config.addinivalue_line("markers", f"{name}: {meaning}")
    config.stash[_LEFT_OUT] = []


def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    half, without = config.getoption("half"), set(config.getoption("without"))
    kept: list[pytest.Item] = []
    dropped: list[pytest.Item] = []
    for item in items:
        suites = suites_of(item)
        is_dropped = half == ("basic" if suites else "extended") or suites & without
        (dropped if is_dropped else kept).append(item)
    items[:] = kept
    config.hook.pytest_deselected(items=dropped)
    config.stash[_LEFT_OUT] = [sorted(suites) for suites in map(suites_of, dropped) if suites]
    if hasattr(config, "workeroutput"):
        config.workeroutput["left_out"] = config.stash[_LEFT_OUT]


@pytest.hookimpl(optionalhook=True)
def pytest_testnodedown(node: Any) -> None:
    """With xdist only the workers collect. One that crashed has no output."""
    if left_out := getattr(node, "workeroutput", {}).get("left_out"):
        node.config.stash[_LEFT_OUT] = left_out


@pytest.hookimpl(tryfirst=True)
def pytest_runtest_setup(item: pytest.Item) -> None:
    for name in sorted(needs_of(item)):
        if name not in NEEDS:
            pytest.fail(f"unknown need {name!r}: add it to tests/suites/needs.py", pytrace=False)
        if why := why_unmet(name):
            remedy = f"Run `make test-all`, or leave the suite out with `--without {name}`."
            pytest.fail(f"the test needs {name}: {why}. {remedy}", pytrace=False)


@pytest.hookimpl(wrapper=True, tryfirst=True)
def pytest_runtest_makereport() -> Generator[None, pytest.TestReport, pytest.TestReport]:
    report = yield
    _refuse_skip(report)
    return report


@pytest.hookimpl(wrapper=True)
def pytest_make_collect_report() -> Generator[None, pytest.CollectReport, pytest.CollectReport]:
    report = yield
    _refuse_skip(report)
    return report


def _refuse_skip(report: pytest.TestReport | pytest.CollectReport) -> None:
    if report.skipped and not hasattr(report, "wasxfail"):
        reason = report.longrepr
        report.outcome = "failed"
        report.longrepr = (
            f"tests may not skip ({reason[-1] if isinstance(reason, tuple) else reason}): "
            "name what the test needs with @pytest.mark.needs"
        )


@pytest.hookimpl(wrapper=True, tryfirst=True)
def pytest_terminal_summary(
    terminalreporter: pytest.TerminalReporter, config: pytest.Config
) -> Generator[None, None, None]:
    """Just above pytest's own last line, which has the total."""
    yield
    if left_out := config.stash[_LEFT_OUT]:
        counts = Counter(suite for suites in left_out for suite in suites)
        names = ", ".join(f"{suite} ({count})" for suite, count in sorted(counts.items()))
        terminalreporter.section(f"{len(left_out)} tests left out")
        terminalreporter.line(f"Their suites (a test can be in several): {names}")
        if config.getoption("half") == "basic":
            terminalreporter.line("`make test-all` installs what they need, and runs them too.")
